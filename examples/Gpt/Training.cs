using System.Text;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Examples.Language;

/// <summary>A recipe for one process: AdamW, a warm-up with cosine decay, and a moving average. Any number of workers share it.</summary>
internal static class Training
{
    private const string Checkpoint = "gpt-checkpoint.safetensors", Result = "gpt.safetensors";
    private const int BatchSize = 16;

    /// <summary>Trains this worker, and returns its exit code.</summary>
    public static int Run(string text, int epochs)
    {
        random.manual_seed(1);      // every worker must hold out the same windows
        (Tensor train, Tensor validation) = ReadWindows(text);
        using Gpt net = new(), average = new();
        using AdamW optimizer = optim.AdamW(net.parameters(), lr: 2e-3, beta2: 0.99, weight_decay: 0.1);
        using IterableDataLoader loader = utils.data.DataLoader(utils.data.TensorDataset(train), BatchSize, shuffle: true);

        var options = new DpwaTrainingOptions
        {
            Schedule = progress => Math.Min(0.1 + progress / 0.02, 0.55 + 0.45 * Math.Cos(Math.PI * progress)),
            MovingAverages = [new(net, average, decay: 0.98)],
        };

        // Ctrl-C and SIGTERM cancel the token, which ends both loops.
        using var training = DpwaTraining.Join(net, optimizer, loader, epochs, options: options, cancellationToken: StopSignal.Token);
        if (File.Exists(Checkpoint))
            TorchCheckpoint.Load(Checkpoint, training);

        foreach (int epoch in training.Epochs)
        {
            foreach (IList<Tensor> batch in training.Loader)
            {
                using DisposeScope scope = NewDisposeScope();
                Tensor loss = net.Loss(batch[0]);
                optimizer.zero_grad();
                loss.backward();
                nn.utils.clip_grad_norm_(net.parameters(), max_norm: 1);
                training.Step(loss, tokens: batch[0].shape[0] * Gpt.Context);
            }

            if (training.IsMain || training.IsCanceled)
                TorchCheckpoint.Save(Checkpoint, training);
            if (training.IsMain && !training.IsCanceled)
                Console.WriteLine($"epoch {epoch + 1}: validation loss {Loss(net, validation):F3}, EMA {Loss(average, validation):F3}");
        }

        MergeResult result = training.Finish();
        if (result.Summary.Outcome is RunOutcome.Incomplete or RunOutcome.Left)
            return 143;     // as after SIGTERM, so that a scheduler starts the worker again
        if (result.Save(Result, path => TorchCheckpoint.Save(path, training)) is not null)
        {
            File.Delete(Checkpoint);
            Console.WriteLine(average.Generate(prompt: ""));
        }

        return 0;
    }

    /// <summary>Cuts a text into windows of <see cref="Gpt.Context"/> + 1 characters, and holds some out.</summary>
    private static (Tensor Train, Tensor Validation) ReadWindows(string path)
    {
        IEnumerable<string> files = Directory.Exists(path)
            ? Directory.GetFiles(path, "*", SearchOption.AllDirectories)
                .Where(file => Path.GetExtension(file) is ".md" or ".txt").Order(StringComparer.Ordinal)
            : [path];
        byte[] characters = Encoding.ASCII.GetBytes(string.Concat(files.Select(File.ReadAllText)).ReplaceLineEndings("\n"));
        if (characters.Length < 2 * BatchSize * Gpt.Context)
            throw new IOException($"{path} has only {characters.Length} characters. Use a text with at least a few thousand.");
        Tensor windows = tensor(characters).to(int64).unfold(0, Gpt.Context + 1, Gpt.Context);
        windows = windows[randperm(windows.shape[0])];
        int heldOut = (int)Math.Min(256, windows.shape[0] / 10);
        return (windows[heldOut..], windows[..heldOut]);
    }

    private static double Loss(Gpt net, Tensor windows)
    {
        using IDisposable scope = NewDisposeScope(), noGradients = no_grad();
        return net.Loss(windows).ToDouble();
    }
}
