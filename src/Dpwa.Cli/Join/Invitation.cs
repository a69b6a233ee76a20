using System.Net;
using System.Text.Json.Nodes;
using Dpwa.Configuration;
using Dpwa.Ranks;

namespace Dpwa.Cli.Join;

/// <summary>The command that another machine runs to join. Its token contains the key, so it must never be written to a log.</summary>
/// <param name="Token">The token.</param>
/// <param name="Command">The program and its arguments, as the user has typed them.</param>
/// <param name="GpusPerWorker">The number of GPUs that the command needs; null if the user has not given one.</param>
/// <param name="Method">The value of <c>--method</c>, which all workers must share; null if the user has not given one.</param>
/// <param name="LrFactor">The same for <c>--lr-factor</c>.</param>
internal sealed record Invitation(
    JoinToken Token, IReadOnlyList<string> Command, int? GpusPerWorker, string? Method, double? LrFactor = null)
{
    private static readonly IPNetwork[] Private =
        [.. new[] { "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7" }.Select(IPNetwork.Parse)];

    /// <summary>The file from which this machine has read its settings, if any. The token does not contain them.</summary>
    public string? SettingsFile { get; init; }

    /// <summary>The options in this machine's environment. The command omits them, because each shell has its own syntax.</summary>
    public IReadOnlyList<(string Name, string Value)> Variables { get; init; } = [];

    /// <inheritdoc cref="Run.LaunchRequest.PrefersExecutable"/>
    public bool PrefersExecutable { get; init; }

    public string Text
    {
        get
        {
            string text = $"dpwa run --join {Token.Encode()}";
            if (GpusPerWorker is not null) text += $" --gpus-per-worker {GpusPerWorker}";
            if (LrFactor is not null) text += FormattableString.Invariant($" --lr-factor {LrFactor}");
            if (Method is not null) text += $" --method {Method}";
            if (PrefersExecutable) text += " --";
            return $"{text} {Format(Command)}";
        }
    }

    /// <summary>The notes that follow the command: what it omits, which address it connects to, and how to handle the token.</summary>
    public IEnumerable<string> Advice
    {
        get
        {
            foreach ((string name, string value) in Variables)
                yield return $"Set {name}={Quote(value)} on those machines too, because the command does not include it.";
            if (SettingsFile is not null)
                yield return $"Use {SettingsFile} on those machines too, because the command does not include its settings.";
            yield return DescribeAddress();
            yield return "The token contains the run's secret key, so treat it like a password.";
            if (GpusPerWorker is not null)
                yield return "On a machine with a different number of GPUs, adjust --gpus-per-worker and the number of ranks.";
        }
    }

    /// <summary>Returns a command as a user would type it.</summary>
    public static string Format(IEnumerable<string> command) => string.Join(' ', command.Select(Quote));

    public JsonObject ToJson() => new() { ["token"] = Token.Encode(), ["command"] = Text };

    /// <summary>Prints the command on a line of its own, so that it is easy to copy.</summary>
    public void Print()
    {
        Console.Out.WriteLine($"To join this run, enter the following on each of the other machines:{Environment.NewLine}");
        Console.Out.WriteLine($"  {Text}{Environment.NewLine}");
        foreach (string sentence in Advice) Console.Out.WriteLine(sentence);
    }

    private string DescribeAddress()
    {
        string host = Token.Addresses[0].Host;
        string address = Token.Addresses[0].Address;
        if (HostAndPort.IsLoopback(host))
            return $"Workers will connect to {address}, a loopback address, so other machines need a tunnel to this one.";
        if (IPAddress.TryParse(host, out IPAddress? number) && Private.Any(network => network.Contains(number)))
            return $"Workers will connect to {address}, which is reachable only from this network. Pass --address to change it.";
        return $"Workers will connect to {address}. That port must be open; the other machines need no open port.";
    }

    private static string Quote(string word)
    {
        if (word.Length > 0 && word.All(NeedsNoQuotes)) return word;
        if (OperatingSystem.IsWindows()) return word.Contains(' ', StringComparison.Ordinal) ? $"\"{word}\"" : word;
        return $"'{word.Replace("'", @"'\''", StringComparison.Ordinal)}'";
    }

    private static bool NeedsNoQuotes(char c) => char.IsLetterOrDigit(c) || "-_./:=,@%+{}".Contains(c, StringComparison.Ordinal);
}
