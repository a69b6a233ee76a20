using System.CommandLine;
using System.Text.RegularExpressions;
using Dpwa.Cli.Run.Processes;
using Dpwa.Ranks;
using Dpwa.Storage;
using Dpwa.Transport.Security;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Cli.Join;

/// <summary>Reads a token that is given directly, in a file or in an environment variable.</summary>
internal static partial class TokenArgument
{
    public const string Variable = "DPWA_TOKEN";

    /// <summary>Returns the token of an argument, or that of the variable if there is no argument.</summary>
    /// <param name="argument">The argument, or null.</param>
    /// <param name="user">The option or the command that needs the token, for messages.</param>
    /// <exception cref="LaunchException">There is no token.</exception>
    /// <exception cref="DpwaConfigurationException">The token is invalid.</exception>
    public static JoinToken Read(string? argument, string user)
    {
        string? text = argument ?? Environment.GetEnvironmentVariable(Variable);
        if (string.IsNullOrWhiteSpace(text))
            throw new LaunchException($"{user} requires a token. Pass it directly, in a file, or in {Variable}.");
        if (File.Exists(text)) return ReadFile(text);
        if (argument is not null) OwnArguments.Hide(argument);
        return text.TrimStart().StartsWith(JoinToken.Prefix, StringComparison.Ordinal)
            ? JoinToken.Parse(text)
            : throw new LaunchException($"{(argument is null ? Variable : $"The argument of {user}")} is neither a file nor a token "
                + $"(tokens start with '{JoinToken.Prefix}'). Get one from 'dpwa token'.");
    }

    /// <summary>Returns true if a path names a readable file that starts like a token.</summary>
    public static bool IsTokenFile(string path)
    {
        char[] start = new char[JoinToken.Prefix.Length];
        BestEffort.Run(() =>
        {
            using var reader = new StreamReader(path);
            reader.ReadBlock(start);
        });
        return start.AsSpan().SequenceEqual(JoinToken.Prefix);
    }

    /// <summary>Creates the argument of a command.</summary>
    public static Argument<string?> Optional() => new("TOKEN")
    {
        Description = $"The token, or a file that contains it. [default: {Variable}]",
        Arity = ArgumentArity.ZeroOrOne,
    };

    /// <summary>Prints a token. If the output goes to a file, only its owner can read that.</summary>
    public static void Print(JoinToken token)
    {
        // Write the public prefix first. A regular file then has a length, which tells it from a device such as /dev/null,
        // whose permissions must not change. The secret part follows once the file is protected.
        Console.Out.Write(JoinToken.Prefix);
        BestEffort.Run(() =>
        {
            if (OperatingSystem.IsWindows()) return;
            using var output = new FileStream(new SafeFileHandle(1, ownsHandle: false), FileAccess.Write);
            if (output is { CanSeek: true, Length: > 0 }) File.SetUnixFileMode(output.SafeFileHandle, DurableFile.OwnerOnly);
        });
        Console.Out.WriteLine(token.Encode()[JoinToken.Prefix.Length..]);
    }

    /// <summary>Returns a text without the tokens in it.</summary>
    public static string Redact(string text) => Tokens().Replace(text, "<token>");

    /// <summary>Reads a token file. If others can read it, that is only a warning, because containers mount secrets that way.</summary>
    private static JoinToken ReadFile(string path)
    {
        var token = JoinToken.Parse(SecretFile.ReadPublic(path, "a token"));
        if (!OperatingSystem.IsWindows() && File.GetUnixFileMode(path).HasFlag(UnixFileMode.OtherRead))
            BestEffort.Run(() => Console.Error.WriteLine($"Other users can read the token in {path}. Run 'chmod 600 {path}'."));
        return token;
    }

    [GeneratedRegex(JoinToken.Prefix + @"[\w-]{8,}")]
    private static partial Regex Tokens();
}
