using System.Net;
using Dpwa.Launchers;
using Dpwa.Security;

namespace Dpwa.Cli.Join;

/// <summary>The line with which another machine joins a training. It contains the key, so it must never get into a log.</summary>
/// <param name="Token">The token.</param>
/// <param name="Command">The program and its arguments, as the user has typed them.</param>
/// <param name="GpusPerWorker">The number of GPUs that the command needs; null if the user has not given one.</param>
internal sealed record JoinLine(JoinToken Token, IReadOnlyList<string> Command, int? GpusPerWorker)
{
    private static readonly IPNetwork[] Private =
        [.. new[] { "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7" }.Select(IPNetwork.Parse)];

    public string Text =>
        $"dpwa run --join {Token.Encode()}{(GpusPerWorker is null ? "" : $" --gpus-per-worker {GpusPerWorker}")} -- {Format(Command)}";

    /// <summary>The sentences that follow the line: where it leads, and who can use it.</summary>
    public IEnumerable<string> Advice
    {
        get
        {
            (string host, string address) = (Token.Inviter.Host, Token.Inviter.Address);
            yield return OwnAddress.IsLoopback(host)
                ? $"The line leads to {address}, so other machines need a tunnel to this one there."
                : IPAddress.TryParse(host, out IPAddress? number) && Private.Any(network => network.Contains(number))
                ? $"The line leads to {address}, which works only within this network. For another address, use --address."
                : $"The line leads to {address}. That port must be open; the other machines need none.";
            yield return "It contains the key of the training, so treat it like a password.";
            if (GpusPerWorker is not null)
                yield return "On a machine with another number of GPUs, change that number in the line.";
        }
    }

    /// <summary>Returns a command as a user would type it.</summary>
    public static string Format(IEnumerable<string> command) => string.Join(' ', command.Select(Quote));

    /// <summary>Prints the line by itself, so that it is easy to copy.</summary>
    public void Print()
    {
        Console.Out.WriteLine($"Run this on each other machine:{Environment.NewLine}");
        Console.Out.WriteLine($"  {Text}{Environment.NewLine}");
        foreach (string sentence in Advice) Console.Out.WriteLine(sentence);
    }

    private static string Quote(string word) =>
        word.Length > 0 && word.All(c => char.IsLetterOrDigit(c) || "-_./:=,@%+{}".Contains(c, StringComparison.Ordinal)) ? word
        : OperatingSystem.IsWindows() ? (word.Contains(' ', StringComparison.Ordinal) ? $"\"{word}\"" : word)
        : $"'{word.Replace("'", @"'\''", StringComparison.Ordinal)}'";
}
