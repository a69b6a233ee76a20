using System.CommandLine;
using System.CommandLine.Parsing;
using Dpwa.Cli.Join;
using Dpwa.Cli.Output;

namespace Dpwa.Cli;

/// <summary>A command whose help ends with examples.</summary>
internal abstract class DpwaCommand : Command
{
    private readonly List<OptionGroup> _groups = [];

    protected DpwaCommand(string name, string description, params string[] examples)
        : base(name, description)
    {
        Examples = examples;
        SetAction(RunAsync);
        Validators.Add(RejectMisplacedTokens);
    }

    public IReadOnlyList<string> Examples { get; }

    /// <summary>The headings of the help; none if it shows all options in one list.</summary>
    public IReadOnlyList<OptionGroup> Groups => _groups;

    protected void AddGroup(string heading, params Option[] options)
    {
        _groups.Add(new OptionGroup(heading, options));
        AddOptions(options);
    }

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
            if (name is not ("TOKEN" or "--join" or "PROGRAM")) result.AddError($"A token was given where {name} expects another value.");
        }
    }
}
