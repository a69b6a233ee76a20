using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;
using Dpwa.Cli.Commands;
using Dpwa.Cli.Output;

namespace Dpwa.Cli;

/// <summary>Defines all commands. To add one, create a class in Commands and add it here.</summary>
internal static class DpwaCommandLine
{
    // A RootCommand would have the name of this program's file instead of what users type.
    public static Command Create() => new(
        "dpwa", "Launch and monitor distributed training with gossip averaging.")
    {
        new HelpOption { Recursive = true, Action = new HelpWithExamples() },
        new VersionOption(),
        new RunCommand(),
        new TokenCommand(),
        new RelayCommand(),
        new RunsCommand(),
        new PullCommand(),
        new StopCommand(),
        new StatusCommand(),
        new TopCommand(),
        new DashboardCommand(),
        new InitCommand(),
        new CheckCommand(),
        new SelfTestCommand(),
    };

    private sealed class HelpWithExamples : SynchronousCommandLineAction
    {
        private static readonly string[] General =
            ["dpwa run --workers 2 train.py", "dpwa run --workers 2 out/MyTraining.dll", "dpwa top"];

        public override int Invoke(ParseResult parseResult)
        {
            TextWriter output = parseResult.InvocationConfiguration.Output;
            var command = parseResult.CommandResult.Command as DpwaCommand;
            if (command is RunCommand)
                GroupedHelp.Write(output, command, RunCommand.Usage, command.Groups);
            else
                output.Write(StandardHelp(parseResult));

            output.WriteLine("Examples:");
            foreach (string example in command?.Examples ?? General)
                output.WriteLine($"  {example}");
            output.WriteLine();
            return ExitCode.Ok;
        }

        private static string StandardHelp(ParseResult parseResult)
        {
            using var help = new StringWriter();
            parseResult.InvocationConfiguration.Output = help;
            new HelpAction().Invoke(parseResult);
            return help.ToString().Replace("[<TOKEN> [<FILE>]]", "[<TOKEN>] <FILE>", StringComparison.Ordinal);
        }
    }
}
