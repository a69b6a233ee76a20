using System.CommandLine;
using System.CommandLine.Invocation;
using System.Reflection;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.RegularExpressions;
using Dpwa.Cli.Commands;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;

namespace Dpwa.Cli;

/// <summary>The entry points of the command: one for the .NET tool, and one for the native library of the Python package.</summary>
internal static partial class Program
{
    public static async Task<int> Main(string[] args)
    {
        // Otherwise, consoles of Windows replace what is not in their old code page. Workers started here use the same encoding.
        if (OperatingSystem.IsWindows())
        {
            Encoding earlier = Console.OutputEncoding;
            Console.OutputEncoding = Encoding.UTF8;
            AppDomain.CurrentDomain.ProcessExit += (_, _) => Console.OutputEncoding = earlier;
        }

        try
        {
            return await ParseAndRunAsync(args);
        }
        catch (Exception e) when (e is LaunchException or DpwaException
            or IOException or UnauthorizedAccessException)
        {
            Screen.PrintErrors(TokenArgument.Redact(e.Message));
            return ExitCode.Usage;
        }
    }

    private static async Task<int> ParseAndRunAsync(string[] args)
    {
        Command dpwa = DpwaCommandLine.Create();
        if (args is ["run", .. var words]) args = dpwa.Subcommands.OfType<RunCommand>().Single().Prepare(words);
        if (args is ["pull", .. var rest]) args = dpwa.Subcommands.OfType<PullCommand>().Single().Prepare(rest);

        // Usually an unset variable of a shell. No option of this command has an empty value; the worker's own arguments may.
        if (args.TakeWhile(argument => argument != "--").Contains(""))
        {
            Screen.PrintErrors("An argument is empty. Check for an unset shell variable.");
            return ExitCode.Usage;
        }

        // Do not read arguments that start with '@' from files.
        ParseResult parsed = dpwa.Parse(args, new ParserConfiguration { ResponseFileTokenReplacer = null });
        if (parsed.Action is ParseErrorAction)
        {
            var command = parsed.CommandResult.Command as DpwaCommand;
            // For an unknown command, System.CommandLine also reports that a command is missing.
            string[] errors = command is null && parsed.UnmatchedTokens is [var word, ..]
                ? [$"Unknown {(word.StartsWith('-') ? "option" : "command")} '{word}'."]
                : [.. parsed.Errors.Select(error => NumberType().Replace(error.Message, "a number"))];
            if (command is CheckCommand && parsed.UnmatchedTokens is [var file] && CommonOptions.AdviceOnConfig(file) is { } advice)
                errors = [advice];
            Screen.PrintErrors(errors.Select(TokenArgument.Redact));
            Screen.PrintErrors(command is null ? "See 'dpwa --help'." : $"See 'dpwa {command.Name} --help'.");
            return ExitCode.Usage;
        }

        return await parsed.InvokeAsync(new() { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null });
    }

    /// <summary>Runs the command for <c>Dpwa.Shim</c>, and ends the process. It is not part of <c>dpwa.h</c>.</summary>
    [UnmanagedCallersOnly(EntryPoint = "dpwa_command")]
    private static unsafe void RunFromShim(int count, char** arguments)
    {
        // A library has no entry assembly, which --version reads. It also raises ProcessExit only in Environment.Exit.
        Assembly.SetEntryAssembly(typeof(Program).Assembly);
        string[] args = [.. Enumerable.Range(0, count).Select(i => new string(arguments[i]))];
        Environment.Exit(Main(args).GetAwaiter().GetResult());
    }

    // System.CommandLine names the .NET type that an argument should have.
    [GeneratedRegex(@"type 'System\.(Nullable`1\[System\.)?(Int32|Double)\]?'")]
    private static partial Regex NumberType();
}
