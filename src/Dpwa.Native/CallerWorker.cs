using System.Diagnostics.CodeAnalysis;
using Dpwa.Hosting;

namespace Dpwa.Native;

/// <summary>Identifies the caller's worker from its options and environment.</summary>
internal static unsafe class CallerWorker
{
    /// <summary>Returns the worker's name, rank and configuration.</summary>
    public static WorkerInfo Find(in NativeOptions options)
    {
        UseEnvironment(options.Environment);
        string? name = Texts.Read(options.Name);
        string? config = Texts.Read(options.Config);
        if (!IsInline(config))
            return WorkerInfo.FindAs(name, config);

        var parsed = DpwaOptions.Parse(config);
        if (name is null)
            throw new ArgumentException("The worker name is missing. It is required when the configuration is not read from a file.");
        return WorkerInfo.InFile(name, parsed, "the program");
    }

    /// <summary>Starts the worker. It has no model yet.</summary>
    public static Worker Start(in NativeOptions options, CallerMethod? method)
    {
        WorkerInfo info = Find(options);
        DpwaOptions adjusted = Adjusted(info.Options, options, method);
        return IsInline(Texts.Read(options.Config)) ? Worker.Start(info.Name, adjusted) : Worker.Start(info.With(adjusted));
    }

    private static DpwaOptions Adjusted(DpwaOptions configured, in NativeOptions options, CallerMethod? method)
    {
        if (configured.HasToken && CallerRendezvous.Current?.Joined is { } rendezvous)
            configured = rendezvous.Attach(configured);
        return configured with
        {
            Method = Texts.Read(options.Method) ?? configured.Method,
            CustomMethod = method is null ? null : () => method,
            LoggerFactory = CallerLog.Instance,
            Ranks = options.Ranks == 0 ? 1 : options.Ranks,
            Bootstrap = options.StartsFromFirst != 0 && configured.Bootstrap == BootstrapSource.Peer
                ? BootstrapSource.First
                : configured.Bootstrap,
        };
    }

    /// <summary>Returns true if a configuration is YAML text instead of a path; otherwise, false.</summary>
    private static bool IsInline([NotNullWhen(true)] string? config) => config?.Contains('\n', StringComparison.Ordinal) is true;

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
