// Trains a small character-level GPT on a text, and writes more of it. Training.cs has the lines for Dpwa.
using Dpwa;
using Dpwa.Examples.Language;
using Dpwa.TorchSharp;

const string Usage = """
    Usage:
      Gpt train TEXT [EPOCHS]      Trains on a text file, or on the *.md and *.txt files of a folder, for 6 epochs by default.
      Gpt sample MODEL [PROMPT]    Continues a prompt with gpt.safetensors, or with the file of 'dpwa pull'.
    """;

try
{
    return args switch
    {
        ["train", string text] => Training.Run(text, epochs: 6),
        ["train", string text, string number] when int.TryParse(number, out int epochs) && epochs > 0 => Training.Run(text, epochs),
        ["sample", string model] => Sample(model, prompt: ""),
        ["sample", string model, string prompt] => Sample(model, prompt),
        _ => Fail(Usage),
    };
}
catch (Exception e) when (e is DpwaException or IOException)
{
    return Fail(e.Message);
}

static int Sample(string path, string prompt)
{
    using var net = new Gpt();
    TorchCheckpoint.LoadWeights(path, net, movingAverage: true);
    Console.WriteLine(net.Generate(prompt));
    return 0;
}

static int Fail(string message)
{
    Console.Error.WriteLine(message);
    return 2;
}
