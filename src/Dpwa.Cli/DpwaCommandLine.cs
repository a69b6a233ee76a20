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
        "dpwa", "Distributed training with pair-wise averaging: sets up, runs, watches and stops workers, and simulates thousands of them.")
    {
        new HelpOption { Recursive = true, Action = new HelpWithExamples() },
        new VersionOption(),
        new InitCommand(),
        new CheckCommand(),
        new RunCommand(arguments),
        new InviteCommand(),
        new StopCommand(),
        new StatusCommand(),
        new TopCommand(),
        new DashboardCommand(),
        new CertCommand(),
        new BenchCommand(arguments),
        new SimulateCommand(),
    };

    private sealed class HelpWithExamples : SynchronousCommandLineAction
    {
        private static readonly string[] General = ["dpwa init --workers 4", "dpwa run -- dotnet out/MyTraining.dll"];

        public override int Invoke(ParseResult parseResult)
        {
            int result = new HelpAction().Invoke(parseResult);
            TextWriter output = parseResult.InvocationConfiguration.Output;
            output.WriteLine("Examples:");
            foreach (string example in (parseResult.CommandResult.Command as DpwaCommand)?.Examples ?? General)
                output.WriteLine($"  {example}");
            output.WriteLine();
            return result;
        }
    }
}
