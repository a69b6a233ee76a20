using System.Diagnostics;

namespace Dpwa.Cli.Tests.Support;

/// <summary>A real process of <c>dpwa</c>, or of another program.</summary>
internal sealed class DpwaProcess : IAsyncDisposable
{
    /// <summary>A program that exchanges with the workers of its configuration until it is told to stop.</summary>
    public static readonly string Worker = PathOf("Dpwa.TestWorker.dll");

    private readonly Process _process;
    private Task _reading = Task.CompletedTask;

    private DpwaProcess(string folder, Dictionary<string, string> environment, string[] command)
    {
        var start = new ProcessStartInfo(command[0], command[1..])
        {
            WorkingDirectory = folder,
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (string variable in Command.Unset) start.Environment.Remove(variable);
        foreach ((string? name, string? value) in environment) start.Environment[name] = value;
        _process = Process.Start(start)!;
        _process.StandardInput.Close();
    }

    public Lines<string> Output { get; } = new();

    public Lines<string> Error { get; } = new();

    public int Id => _process.Id;

    public string OutputText => string.Join('\n', Output.All);

    public string ErrorText => string.Join('\n', Error.All);

    public int ExitCode => _process.ExitCode;

    /// <summary>Returns the path of a program beside the tests.</summary>
    public static string PathOf(string program) => Path.Combine(AppContext.BaseDirectory, program);

    public static DpwaProcess Start(string folder, params string[] arguments) => StartUnread(folder, arguments).Read();

    /// <summary>Starts dpwa. Its output is not read before <see cref="Read"/> is called.</summary>
    public static DpwaProcess StartUnread(string folder, params string[] arguments) =>
        new(folder, [], ["dotnet", PathOf("Dpwa.Cli.dll"), .. arguments]);

    /// <summary>Starts any command.</summary>
    public static DpwaProcess StartCommand(string folder, Dictionary<string, string> environment, params string[] command) =>
        new DpwaProcess(folder, environment, command).Read();

    /// <summary>Runs dpwa to completion.</summary>
    public static Task<DpwaProcess> RunAsync(string folder, params string[] arguments) => RunAsync(folder, [], arguments);

    /// <summary>Runs dpwa to completion, with the variables that a scheduler sets.</summary>
    public static async Task<DpwaProcess> RunAsync(string folder, Dictionary<string, string> environment, params string[] arguments)
    {
        DpwaProcess dpwa = StartCommand(folder, environment, ["dotnet", PathOf("Dpwa.Cli.dll"), .. arguments]);
        await dpwa.ExitCodeAsync();
        return dpwa;
    }

    public DpwaProcess Read()
    {
        _reading = Task.WhenAll(ReadAsync(_process.StandardOutput, Output), ReadAsync(_process.StandardError, Error));
        return this;
    }

    public async Task<int> ExitCodeAsync()
    {
        await _process.WaitForExitAsync(TestContext.Current.CancellationToken);
        await _reading.WaitAsync(TestContext.Current.CancellationToken);
        return _process.ExitCode;
    }

    public Task SignalAsync(string signal) => Signals.SendAsync(signal, Id);

    public async ValueTask DisposeAsync()
    {
        if (!_process.HasExited) _process.Kill(entireProcessTree: true);
        await _process.WaitForExitAsync();
        _process.Dispose();

        // Only a test that fails shows this. Without it, a hang says nothing about its cause.
        TestContext.Current.TestOutputHelper?.WriteLine($"{OutputText}\n{ErrorText}");
    }

    private static async Task ReadAsync(StreamReader from, Lines<string> to)
    {
        while (await from.ReadLineAsync() is { } line) to.Add(line);
    }
}
