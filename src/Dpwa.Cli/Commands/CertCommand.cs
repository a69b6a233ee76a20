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
        Description = "The folder of the authority and the certificates.",
        Arity = ArgumentArity.ZeroOrOne,
    };

    private readonly Option<string> _config = Config("The configuration. Each of its workers gets a certificate.");
    private readonly Option<int> _days =
        Value("--days", "N", "The number of days that certificates are valid.", 365).AtLeast(1).AtMost(MaxDays);
    private readonly Option<bool> _renew = Flag("--renew", "Replace existing certificates and keys too. The authority stays.");
    private readonly Option<string?> _clusterKey =
        Value<string?>("--cluster-key", "FILE", "Write a secret that all workers share, for 'cluster_key', instead of certificates.");
    private readonly Option<bool> _force = Flag("--force", "Overwrite the file of --cluster-key if it exists.");
    private readonly Option<bool> _json = JsonOption();

    public CertCommand()
        : base(
            "cert",
            "Creates the certificates or the shared secret for encryption.",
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
                result.AddError("Specify a folder for certificates, or a file for a shared secret with --cluster-key.");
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
                $"{file} already exists. Workers with the old key could not exchange with workers that get a new one. "
                + "Choose another name, or overwrite the file with --force.");
        }

        TextFile.Write(file, $"{RandomNumberGenerator.GetHexString(64, lowercase: true)}\n", TextFile.Secret);
        if (isJson)
        {
            Json.Print(new JsonObject { ["clusterKey"] = Path.GetFullPath(file) });
            return;
        }

        Console.Out.WriteLine(
            $"Wrote {file}, a random key of 256 bits. Copy it to every machine, and let only its owner read it (chmod 600).");
        Console.Out.WriteLine($"Next:  add 'cluster_key: {{file: {file}}}' to the configuration of all workers.");
    }

    private void Fill(ParseResult arguments)
    {
        string path = arguments.GetRequiredValue(_folder)!;
        string config = arguments.GetRequiredValue(_config);
        var options = DpwaOptions.Load(config);
        if (options.Workers.Count == 0)
        {
            throw new LaunchException(
                $"{config} has no list of workers, so their names are not known, and they cannot get certificates. "
                + "Use a secret that all share: dpwa cert --cluster-key cluster.key");
        }

        var folder = new CertificateFolder(path, TimeProvider.System);
        IReadOnlyList<CertificateReport> all = folder.Fill(
            options.Workers.Select(node => node.Name), arguments.GetValue(_days), arguments.GetValue(_renew));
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

        string verb = authority.IsNew ? "Created" : "Used";
        Console.Out.WriteLine($"{verb} the certificate authority {authority.Certificate}, valid until {Date(authority.Until)}.");
        foreach (IGrouping<(bool IsNew, string Until), CertificateReport> group in
            certificates.GroupBy(report => (report.IsNew, Until: Date(report.Until))))
        {
            string names = string.Join(", ", group.Select(report => report.Name));
            Console.Out.WriteLine($"{(group.Key.IsNew ? "Created" : "Kept")} certificates valid until {group.Key.Until}: {names}.");
        }

        if (certificates.Any(report => report.Until < TimeProvider.System.GetUtcNow().AddDays(SoonDays)))
            Console.Out.WriteLine($"Some certificates expire in less than {SoonDays} days. Replace them with --renew.");
        Console.Out.WriteLine($"Do not copy {folder.AuthorityKey}: anyone who has it can join the cluster under any name.");
        Console.Out.WriteLine($"Next:  copy authority.pem, NAME.pem and NAME.key from {path} to the machine of each worker.");
        if (options.Tls is not null) return;
        // The configuration needs the path relative to its own folder.
        string relative = Path.GetRelativePath(Path.GetDirectoryName(Path.GetFullPath(config))!, Path.GetFullPath(path));
        Console.Out.WriteLine($"       add 'tls: {relative}' to {config}.");
    }

    private static string Date(DateTimeOffset time) => time.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
}
