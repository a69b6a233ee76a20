using Dpwa.Configuration.Launchers;
using Dpwa.Storage;

namespace Dpwa.Hosting;

/// <summary>This process as a program in a command of <c>dpwa run</c>. Only one program of each start of a command may train.</summary>
/// <remarks>
/// Behind a shell, nobody can tell whether a program has succeeded. So a second one could be a retry, which must get the model of the
/// first, or another experiment, which must not.
/// </remarks>
/// <param name="worker">The name of the worker whose command this is.</param>
/// <param name="launcher">The <see cref="WorkerReports"/> of its launcher.</param>
/// <param name="memory">The folder of that worker's <see cref="RestartMemory"/>.</param>
internal sealed class LaunchedProgram(string worker, StateStore launcher, StateStore memory)
{
    private readonly Lock _gate = new();

    /// <summary>The memory, once this program is the one that trains.</summary>
    private RestartMemory? _memory;

    /// <summary>This process; null unless <c>dpwa run</c> has started it.</summary>
    public static LaunchedProgram? OfThisProcess { get; } = FromEnvironment();

    public string Worker => worker;

    /// <summary>Returns what to do instead of training in several programs of one command.</summary>
    public static string Remedy(bool hasToken)
    {
        string options = hasToken ? "--join TOKEN --run seed-$seed" : "OPTIONS";
        return $"""
            Give each program that trains its own 'dpwa run'{(hasToken ? ", with a name of its own" : "")}:
                for seed in 1 2 3; do dpwa run {options} -- PROGRAM $seed || break; done
            To retry a program that has failed, use --restart on-failure, or repeat its 'dpwa run'.
            """;
    }

    /// <summary>Makes this the program that trains, before each of its trainings.</summary>
    /// <exception cref="DpwaConfigurationException">Another program of the command has trained, or still does.</exception>
    public RestartMemory Claim(bool hasToken)
    {
        UncaughtErrors.ReportPlainly();
        lock (_gate)
        {
            if (_memory is not null || launcher.TryMarkFirst(worker, WorkerMark.HasProgram))
                return _memory ??= new RestartMemory(memory);
        }

        launcher.Mark(worker, WorkerMark.RanTwoPrograms);
        throw LaunchEnvironment.Wrong(
            $"This program cannot train, because another program or process of the same 'dpwa run' has begun to. {Remedy(hasToken)}");
    }

    private static LaunchedProgram? FromEnvironment()
    {
        string? folder = Environment.GetEnvironmentVariable(RestartMemory.Variable);
        string? name = Environment.GetEnvironmentVariable("DPWA_NAME");
        if (string.IsNullOrEmpty(folder) || name is null || WorkerReports.OfThisProcess is not { } launcher)
            return null;
        return new LaunchedProgram(name, launcher, new StateStore(folder));
    }
}
