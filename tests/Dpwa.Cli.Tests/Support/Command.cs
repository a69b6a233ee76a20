using System.Reflection;

namespace Dpwa.Cli.Tests.Support;

/// <summary>
/// A command of <c>dpwa</c> that has run in this process, which takes milliseconds. <see cref="DpwaProcess"/> is for
/// tests of what only a process of its own has: signals, terminals and the background.
/// </summary>
internal sealed class Command
{
    // Variables of the system that runs the tests, which would change what the commands do.
    public static readonly string[] Unset = ["OMP_NUM_THREADS", "PYTHONHASHSEED", "DPWA_NAME", "DPWA_CONFIG"];

    public required int ExitCode { get; init; }

    public Lines<string> Output { get; } = new();

    public Lines<string> Error { get; } = new();

    public string OutputText => string.Join('\n', Output.All);

    public string ErrorText => string.Join('\n', Error.All);

    public static Task<Command> RunAsync(string folder, params string[] arguments) => RunAsync(folder, [], arguments);

    /// <summary>Runs dpwa with the variables that a scheduler sets.</summary>
    public static async Task<Command> RunAsync(string folder, Dictionary<string, string> environment, params string[] arguments)
    {
        // A test that runs in parallel would start its processes in this folder, which is about to be deleted.
        if (Assembly.GetEntryAssembly() != typeof(Command).Assembly)
            throw new InvalidOperationException("Other test projects run their tests in parallel, so they must use DpwaProcess.");
        (string? directory, TextWriter? output, TextWriter? error) = (Environment.CurrentDirectory, Console.Out, Console.Error);
        using StringWriter written = new(), complaints = new();
        var before = environment.Keys.ToDictionary(name => name, Environment.GetEnvironmentVariable);
        try
        {
            Environment.CurrentDirectory = folder;
            foreach (string variable in Unset) Environment.SetEnvironmentVariable(variable, null);
            foreach ((string? name, string? value) in environment) Environment.SetEnvironmentVariable(name, value);
            Console.SetOut(TextWriter.Synchronized(written));
            Console.SetError(TextWriter.Synchronized(complaints));
            var command = new Command
            {
                ExitCode = await Task.Run(() => Program.Main(arguments), TestContext.Current.CancellationToken),
            };
            Split(written, command.Output);
            Split(complaints, command.Error);
            return command;
        }
        finally
        {
            Console.SetOut(output);
            Console.SetError(error);
            foreach ((string name, string? value) in before) Environment.SetEnvironmentVariable(name, value);
            Environment.CurrentDirectory = directory;
        }
    }

    private static void Split(StringWriter text, Lines<string> lines)
    {
        using var reader = new StringReader(text.ToString());
        while (reader.ReadLine() is { } line) lines.Add(line);
    }

    /// <summary>Returns what a function writes to the console.</summary>
    public static string OutputOf(Action print)
    {
        TextWriter console = Console.Out;
        using var output = new StringWriter();
        Console.SetOut(output);
        try
        {
            print();
            return output.ToString();
        }
        finally
        {
            Console.SetOut(console);
        }
    }
}
