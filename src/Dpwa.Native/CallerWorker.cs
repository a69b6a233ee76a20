using Dpwa.Configuration.Launchers;

namespace Dpwa.Native;

/// <summary>Identifies the caller's worker from its options and environment.</summary>
internal static unsafe class CallerWorker
{
    /// <summary>Returns the worker's rank, the world size and the local rank.</summary>
    public static (DataShard Shard, int LocalRank) Find(in NativeOptions options)
    {
        UseEnvironment(options.Environment);
        if (Inline(options) is { } inline)
            return (DataShard.Of(inline.Options, inline.Name), 0);
        WorkerInfo info = Launched(options);
        return (info.Shard, info.LocalRank);
    }

    /// <summary>Joins the cluster.</summary>
    public static DpwaConnection Join(in NativeOptions options, CallerMemory memory, CallerMethod? method)
    {
        UseEnvironment(options.Environment);
        if (Inline(options) is { } inline)
            return new(inline.Name, Adjusted(inline.Options, options, method), memory);
        WorkerInfo info = Launched(options);
        return new(info.With(Adjusted(info.Options, options, method)), memory);
    }

    private static DpwaOptions Adjusted(DpwaOptions configured, in NativeOptions options, CallerMethod? method) => configured with
    {
        Method = Texts.Read(options.Method) ?? configured.Method,
        CustomMethod = method is null ? null : () => method,
        HeldRank = configured.HasToken ? CallerRendezvous.Current?.Rank : null,
        LoggerFactory = CallerLog.Instance,
        Ranks = options.Ranks == 0 ? 1 : options.Ranks,
        Bootstrap = options.StartsFromFirst != 0 && configured.Bootstrap == BootstrapSource.Peer
            ? BootstrapSource.First
            : configured.Bootstrap,
    };

    /// <summary>Returns the name and the options if the configuration is inline YAML instead of a path; otherwise, null.</summary>
    private static (string Name, DpwaOptions Options)? Inline(in NativeOptions options)
    {
        if (Texts.Read(options.Config) is not { } config || !config.Contains('\n', StringComparison.Ordinal))
            return null;
        var parsed = DpwaOptions.Parse(config);
        return Texts.Read(options.Name) is { } name
            ? (name, parsed)
            : throw new ArgumentException("The worker name is missing. It is required when the configuration is not read from a file.");
    }

    private static WorkerInfo Launched(in NativeOptions options)
    {
        string? name = Texts.Read(options.Name);
        string? config = Texts.Read(options.Config);
        return WorkerInfo.FindIn(new LaunchEnvironment
        {
            Variable = variable => variable switch
            {
                WorkerInfo.NameVariable when name is not null => name,
                WorkerInfo.FileVariable when config is not null => config,
                _ => Environment.GetEnvironmentVariable(variable),
            },
        });
    }

    /// <summary>
    /// Replaces the variables that .NET sees. On Unix, it keeps a private copy from the first change on. Its threads then no longer call
    /// getenv, which can crash the process while the program calls setenv.
    /// </summary>
    public static void UseEnvironment(byte** entries)
    {
        if (entries is null)
            return;
        var variables = Environment.GetEnvironmentVariables().Keys.Cast<string>()
            .ToDictionary(name => name, string? (_) => null, StringComparer.Ordinal);
        for (; *entries is not null; entries++)
        {
            if (Texts.Read(*entries)!.Split('=', 2) is [var name, var value])
                variables[name] = value;
        }

        // Windows keeps the current folders of its drives in variables whose names start with '='.
        foreach ((string name, string? value) in variables.Where(variable => variable.Key is [not '=', ..]))
            Environment.SetEnvironmentVariable(name, value);
    }
}
