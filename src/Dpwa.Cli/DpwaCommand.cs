using System.CommandLine;
using System.CommandLine.Parsing;
using Dpwa.Cli.Join;

namespace Dpwa.Cli;

/// <summary>A command whose help ends with examples.</summary>
internal abstract class DpwaCommand : Command
{
    protected DpwaCommand(string name, string description, params string[] examples)
        : base(name, description)
    {
        Examples = examples;
        SetAction(RunAsync);
        Validators.Add(RejectMisplacedTokens);
    }

    public IReadOnlyList<string> Examples { get; }

    protected void AddOptions(params ReadOnlySpan<Option> options)
    {
        foreach (Option option in options) Add(option);
    }

    /// <returns>The exit code.</returns>
    protected abstract Task<int> RunAsync(ParseResult arguments, CancellationToken ct);

    /// <summary>A token would otherwise become the name of a file, a host or a run, which logs show.</summary>
    private static void RejectMisplacedTokens(CommandResult result)
    {
        foreach (SymbolResult given in result.Children.Where(one => one.Tokens.Any(word => TokenArgument.Redact(word.Value) != word.Value)))
        {
            string? name = (given as OptionResult)?.Option.Name ?? (given as ArgumentResult)?.Argument.Name;
            if (name is not ("TOKEN" or "--join" or "COMMAND")) result.AddError($"A token was given where {name} expects another value.");
        }
    }
}
