using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;
using Dpwa.Cli.Commands;

namespace Dpwa.Cli;

/// <summary>Defines all commands. To add one, create a class in Commands and add it here.</summary>
internal static class DpwaCommandLine
{
    // A RootCommand would have the name of this program's file instead of what users type.
    public static Command Create(IReadOnlyList<string> arguments) => new(
        "dpwa", "Launch and monitor distributed training with gossip averaging.")
    {
        new HelpOption { Recursive = true, Action = new HelpWithExamples() },
        new VersionOption(),
        new RunCommand(arguments),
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
    };

    private sealed class HelpWithExamples : SynchronousCommandLineAction
    {
        private static readonly string[] General =
            ["dpwa run --workers 2 -- python train.py", "dpwa run --workers 2 -- dotnet out/MyTraining.dll", "dpwa top"];

        public override int Invoke(ParseResult parseResult)
        {
            TextWriter output = parseResult.InvocationConfiguration.Output;
            using var help = new StringWriter();
            parseResult.InvocationConfiguration.Output = help;
            int result = new HelpAction().Invoke(parseResult);

            // The generated usage line would put the options after the command, where they belong to the user's program.
            output.Write(help.GetStringBuilder().Replace("run <COMMAND>... [options]", "run [options] -- <COMMAND>...")
                .Replace("[<TOKEN> [<FILE>]]", "[<TOKEN>] <FILE>"));
            output.WriteLine("Examples:");
            foreach (string example in (parseResult.CommandResult.Command as DpwaCommand)?.Examples ?? General)
                output.WriteLine($"  {example}");
            output.WriteLine();
            return result;
        }
    }
}
