using System.CommandLine;
using System.Globalization;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Dpwa.Cli.Output;
using static Dpwa.Cli.CommonOptions;

namespace Dpwa.Cli.Commands;

internal sealed class CertCommand : DpwaCommand
{
    private const int MaxDays = 3650;
    private const int SoonDays = 30;

    private readonly Argument<string?> _folder = new("folder")
    {
        Description = "Output directory for the certificate authority (CA) and the workers' certificates.",
        Arity = ArgumentArity.ZeroOrOne,
    };

    private readonly Option<string> _config = Config("Configuration file. Each worker in it gets a certificate.");
    private readonly Option<int> _days =
        Value("--days", "N", "Validity period of new certificates, in days.", 365).AtLeast(1).AtMost(MaxDays);
    private readonly Option<bool> _renew = Flag("--renew", "Replace existing certificates and keys. The CA is kept.");
    private readonly Option<string?> _clusterKey =
        Value<string?>("--cluster-key", "FILE", "Write a shared key for the 'cluster_key' setting instead of certificates.");
    private readonly Option<bool> _force = Flag("--force", "Overwrite the --cluster-key file if it exists.");
    private readonly Option<bool> _json = JsonOption();

    public CertCommand()
        : base(
            "cert",
            "Create a shared key or TLS certificates for encryption.",
            "dpwa cert certs",
            "dpwa cert certs --config cluster.yaml --renew --days 90",
            "dpwa cert --cluster-key cluster.key")
    {
        Add(_folder);
        AddOptions(_config, _days, _renew, _clusterKey, _force, _json);
        Validators.Add(result =>
        {
            string? folder = result.GetResult(_folder) is { Tokens.Count: > 0 } ? result.GetValue(_folder) : null;
            bool hasKey = result.GetResult(_clusterKey) is not null;
            if (folder?.StartsWith('-') == true) result.AddError($"Unknown option '{folder}'.");
            else if (folder is not null == hasKey)
                result.AddError("Specify either a directory for certificates or --cluster-key FILE for a shared key.");
            if (result.GetResult(_force) is { Implicit: false } && !hasKey)
                result.AddError("--force requires --cluster-key. To replace certificates, use --renew.");
        });
    }

    protected override Task<int> RunAsync(ParseResult arguments, CancellationToken ct)
    {
        if (arguments.GetValue(_clusterKey) is { } file) WriteKey(file, arguments.GetValue(_force), arguments.GetValue(_json));
        else Fill(arguments);
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>Writes 256 random bits as hexadecimal digits. Only the owner of the file can read it.</summary>
    private static void WriteKey(string file, bool overwrite, bool isJson)
    {
        if (!overwrite && File.Exists(file))
        {
            throw new LaunchException(
                $"{file} already exists. Choose another name, or pass --force to overwrite it. "
                + "Workers that still use the old key cannot connect to workers that use the new one.");
        }

        TextFile.Write(file, $"{RandomNumberGenerator.GetHexString(64, lowercase: true)}\n", TextFile.Secret);
        if (isJson)
        {
            Json.Print(new JsonObject { ["clusterKey"] = Path.GetFullPath(file) });
            return;
        }

        Console.Out.WriteLine($"Wrote a random 256-bit key to {file}.");
        Screen.PrintNextSteps(
            $"Copy {file} to every machine, and make it readable only by its owner (chmod 600).",
            $"Add 'cluster_key: {{file: {file}}}' to the configuration of all workers.");
    }

    private void Fill(ParseResult arguments)
    {
        string path = arguments.GetRequiredValue(_folder)!;
        string config = arguments.GetRequiredValue(_config);
        var options = DpwaOptions.Load(config);
        if (options.Workers.Count == 0)
        {
            throw new LaunchException(
                $"Cannot create certificates, because {config} does not list the workers' names. "
                + "Use a shared key instead: dpwa cert --cluster-key cluster.key");
        }

        var folder = new CertificateFolder(path, TimeProvider.System);
        IReadOnlyList<CertificateReport> all = folder.Fill(
            options.Workers.Select(worker => worker.Name), arguments.GetValue(_days), arguments.GetValue(_renew));
        (CertificateReport authority, CertificateReport[] certificates) = (all[0], all.Skip(1).ToArray());
        if (arguments.GetValue(_json))
        {
            Json.Print(new JsonObject
            {
                ["folder"] = Path.GetFullPath(path),
                ["authorityKey"] = folder.AuthorityKey,
                ["authority"] = Json.Of(authority, JsonTypes.Default.CertificateReport),
                ["certificates"] = Json.Array(certificates.Select(report => Json.Of(report, JsonTypes.Default.CertificateReport))),
            });
            return;
        }

        string verb = authority.IsNew ? "Created" : "Reused";
        Console.Out.WriteLine($"{verb} the certificate authority {authority.Certificate}, valid until {Date(authority.Until)}.");
        foreach (IGrouping<(bool IsNew, string Until), CertificateReport> group in
            certificates.GroupBy(report => (report.IsNew, Until: Date(report.Until))))
        {
            string names = string.Join(", ", group.Select(report => report.Name));
            Console.Out.WriteLine($"{(group.Key.IsNew ? "Created" : "Kept")} certificates valid until {group.Key.Until}: {names}.");
        }

        if (certificates.Any(report => report.Until < TimeProvider.System.GetUtcNow().AddDays(SoonDays)))
            Console.Out.WriteLine($"Some certificates expire in less than {SoonDays} days. Replace them with --renew.");
        Console.Out.WriteLine($"Keep {folder.AuthorityKey} private: anyone who has it can join the cluster under any name.");

        // The configuration needs the path relative to its own folder.
        string relative = Path.GetRelativePath(Path.GetDirectoryName(Path.GetFullPath(config))!, Path.GetFullPath(path));
        string copy = $"Copy authority.pem, NAME.pem and NAME.key from {path} to each worker's machine.";
        Screen.PrintNextSteps(options.Tls is null ? [copy, $"Add 'tls: {relative}' to {config}."] : [copy]);
    }

    private static string Date(DateTimeOffset time) => time.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
}
