using System.CommandLine;
using System.Text;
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

    /// <summary>The position of <c>arg_start</c> in <c>/proc/self/stat</c>, counted from the field after the program's name.</summary>
    private const int ArgumentsField = 45;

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
        if (argument is not null) HideFromOtherUsers(argument);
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

    /// <summary>Overwrites a secret with x in the arguments that <c>ps</c> shows. Only Linux allows that, and not every sandbox.</summary>
    private static void HideFromOtherUsers(string secret)
    {
        if (!OperatingSystem.IsLinux()) return;

        // If this fails, the documentation advises a file or a variable on machines with other users.
        BestEffort.Run(() =>
        {
            byte[] bytes = Encoding.UTF8.GetBytes(secret);
            int at = File.ReadAllBytes("/proc/self/cmdline").AsSpan().IndexOf(bytes);
            string[] fields = ProcessTable.StatFields(Environment.ProcessId);
            if (at < 0 || !long.TryParse(fields.ElementAtOrDefault(ArgumentsField), out long start) || start == 0)
                return;
            Array.Fill(bytes, (byte)'x');
            using SafeFileHandle memory = File.OpenHandle("/proc/self/mem", FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            RandomAccess.Write(memory, bytes, start + at);
        });
    }

    [GeneratedRegex(JoinToken.Prefix + @"[\w-]{8,}")]
    private static partial Regex Tokens();
}
