using System.CommandLine;
using System.CommandLine.Parsing;
using Dpwa.Cli.Join;
using Dpwa.Cli.Remote;
using Dpwa.Configuration;
using Dpwa.Hosting;
using Dpwa.Ranks;

namespace Dpwa.Cli.Watch;

/// <summary>The arguments by which <c>status</c>, <c>top</c> and <c>dashboard</c> select a run: a configuration file, or a token.</summary>
internal sealed class WatchTarget
{
    private readonly Argument<string?> _token = new("TOKEN")
    {
        Description = "A token or its file, to watch its run from any machine. "
            + $"[default: the run in this directory, or else {TokenArgument.Variable}]",
        Arity = ArgumentArity.ZeroOrOne,
    };
    private readonly Option<string?> _run = CommonOptions.RunName("Name of the run, as given to 'dpwa run' (with a token).");

    public Option<string?> Config { get; } = CommonOptions.Config();

    public void AddTo(Command command)
    {
        command.Add(_token);
        command.Add(_run);
        command.Add(Config);
        command.Validators.Add(result =>
        {
            if (HasConfig(result) && AsksForToken(result)) result.AddError("--config cannot be combined with a token or --run.");
            if (result.GetResult(_token)?.Tokens is [var word] && CommonOptions.AdviceOnConfig(word.Value) is { } advice)
                result.AddError(advice);
        });
    }

    /// <param name="timeout">The time for an answer in seconds, if the user has chosen one.</param>
    /// <param name="localTimeout">Its default without a token.</param>
    /// <exception cref="LaunchException">There is no such run, or it cannot be reached.</exception>
    public async Task<WatchedRun> OpenAsync(ParseResult arguments, double? timeout, double localTimeout, CancellationToken ct)
    {
        if (!UsesToken(arguments.CommandResult))
        {
            string path = arguments.GetValue(Config) ?? RunningCluster.DefaultConfig();
            DpwaOptions options = RunningCluster.Load(path);
            var watch = ClusterWatch.Of(Operator.Of(options, TimeSpan.FromSeconds(timeout ?? localTimeout)));
            return new WatchedRun(path, WorkerNames.AllWorkers(options), watch) { Config = path };
        }

        JoinToken token = TokenArgument.Read(arguments.GetValue(_token), $"'dpwa {arguments.CommandResult.Command.Name}'");
        string? name = arguments.GetValue(_run);
        RemoteRun remote = await RemoteRun.OpenAsync(token, name, TimeSpan.FromSeconds(timeout ?? RemoteRun.DefaultTimeoutSeconds), ct);
        string title = name is null ? token.Addresses[0].Address : $"{name} at {token.Addresses[0].Address}";
        return new WatchedRun(title, WorkerNames.AllWorkers(remote.Options), ClusterWatch.Of(remote));
    }

    private bool UsesToken(CommandResult given)
    {
        if (AsksForToken(given)) return true;
        if (HasConfig(given) || string.IsNullOrWhiteSpace(Environment.GetEnvironmentVariable(TokenArgument.Variable))) return false;
        return RunningCluster.ConfigOfLaunch() is null;
    }

    private bool AsksForToken(CommandResult given) => given.GetResult(_token) is { Tokens.Count: > 0 } || given.GetResult(_run) is not null;

    private bool HasConfig(CommandResult given) => given.GetResult(Config) is { Implicit: false };
}

/// <summary>The run that a <see cref="WatchTarget"/> has found.</summary>
/// <param name="Title">Its name on a screen. It never contains the token.</param>
internal sealed record WatchedRun(string Title, IReadOnlyList<WorkerAddress> Workers, ClusterWatch Watch) : IDisposable
{
    /// <summary>The path of its configuration; null with a token.</summary>
    public string? Config { get; init; }

    public void Dispose() => Watch.Dispose();
}
