using System.Text;
using System.Text.RegularExpressions;
using Dpwa.Configuration;

namespace Dpwa.Fuzz.Targets.Files;

/// <summary>
/// A configuration file, in any encoding or none. Promises: it is loaded, or a <see cref="DpwaConfigurationException"/> describes each
/// error and its position; there are no other exceptions. Loaded options are valid, and remain the same if they are
/// written in another form and read again.
/// </summary>
internal sealed partial class ConfigurationTarget : FuzzTarget
{
    private const string AllKeys = """
        workers:
        - &n {name: w1, host: localhost, port: 45000, listen: "::"}
        - {<<: *n, name: "w 2", port: 45001}
        - {name: 3, host: 10.0.0.1, port: 8080}
        fetch_probability: 0.5
        timeout_ms: 2500
        exchange_deadline_ms: 25e3
        interpolation: constant
        constant: {value: 0.25}
        clock:
        loss: {}
        divergence_threshold: .2
        method: dpwa
        exchange_every: 2
        transport: shared_memory
        cluster: 'it''s'
        max_connections: 100
        max_serves: 8
        bootstrap: peer
        cluster_key: {file: cluster.key}
        seed: -7

        """;

    private readonly string _path = Path.Combine(Path.GetTempPath(), $"dpwa-fuzz-{Environment.ProcessId}.yaml");

    public override string Name => "configurations";

    public override string Extension => ".yaml";

    public override int Longest => 2000;

    public override IReadOnlyList<byte[]> Words { get; } =
    [
        .. Texts("""
            : { } [ ] , *a *n ' " # % ~ null true off 0 -0 1e999 -1e-999 .nan .inf -.inf 0x 0o7 1_000 00 +1 ٣ 9223372036854775808
            500ms 1e400h -1s .s s \ @ ` "\uD800" "\U0010FFFF" "\e" ::1 [::1] a:b 1.2.3 {name} ../ / pull push_sum swap random tcp auto
            difference float32
            """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)),
        .. Texts(": ", "- ", "\n", "\n  ", "\t", "&a ", "<<: ", "!!str ", "!!int ", "!x ", "? ", "|\n ", ">-\n "),
        .. Texts("---\n", "...\n", "1.5m ", "\0", "\u001b[31m", "\u0085", "\u2028", "\u202E", "\uFEFF", "\uFFFD"),
        .. Texts("%YAML 1.2\n---\n", "%TAG ! x\n", "\"\\\n\""),
        [0xFF, 0xFE], [0xFE, 0xFF], [0xEF, 0xBB, 0xBF], [0xC3], [0xED, 0xA0, 0x80], [0xF4, 0x90, 0x80, 0x80], [0xD8, 0x00], [(byte)'\r'],
        .. Texts("apply: delta\n", "topology: ring\n", "tls: certificates\n", "cluster_key: {environment: KEY}\n"),
        .. Texts("tls: {authority: a.pem, certificate: '{name}.pem', key: k}\n"),
        .. Texts(AllKeys.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(line => line + "\n")),
        .. Texts(Settings.Table.All.Select(setting => $"{setting.Key}: ")),
        .. Texts(GossipMethods.Names.Select(method => $"method: {method}\n")),
    ];

    public override IEnumerable<byte[]> Seeds()
    {
        yield return Encoding.UTF8.GetBytes(AllKeys);
        yield return [0xFF, 0xFE, .. Encoding.Unicode.GetBytes(AllKeys)];
        yield return Encoding.UTF8.GetBytes(
            string.Concat(AllKeys.Split('\n').Where(l => l.Length > 0).Select(l => l.StartsWith('-') ? $"  {l}\n" : $"- {l}\n")));
        foreach (string method in GossipMethods.Names)
            yield return Encoding.UTF8.GetBytes(
                $"workers: [{{name: a, host: b, port: 1}}, {{name: c, host: b, port: 2}}]\nmethod: {method}\n");
        string root = Path.Combine(Tests, "..");
        yield return File.ReadAllBytes(Path.Combine(root, "examples", "Cifar10", "config.yaml"));
        string[] pages = Directory.GetFiles(Path.Combine(root, "docs"), "*.md", SearchOption.AllDirectories);
        foreach (string page in pages.Order(StringComparer.Ordinal))
        {
            foreach (Match block in Block().Matches(File.ReadAllText(page)))
                yield return Encoding.UTF8.GetBytes(block.Groups["text"].Value);
        }
    }

    /// <summary>
    /// The YAML parser creates several objects for each significant character. A file full of errors may be read to the
    /// end, with a suggestion for each error. The buffer is large enough for the longest file that is allowed.
    /// </summary>
    public override long MaxAllocated(int length) => 3 * 1024 * 1024 + 8 * 1024L * length;

    /// <summary>
    /// Removes the invalid lines in half of the cases, because a file that is rejected for one error tests little else.
    /// </summary>
    public override byte[] Repair(byte[] input, Random random)
    {
        if (random.Next(2) == 0)
            return input;
        List<string> lines = [.. Encoding.UTF8.GetString(input).Split('\n')];
        for (int attempt = 0; attempt < 4; attempt++)
        {
            try
            {
                DpwaOptions.Parse(string.Join('\n', lines));
                break;
            }
            catch (DpwaConfigurationException e)
            {
                foreach (
                    int line in e.Errors.Select(error => error.Line).Distinct().Where(l => l > 0 && l <= lines.Count).OrderDescending())
                    lines.RemoveAt(line - 1);
                if (e.Message.Contains("workers is missing", StringComparison.Ordinal))
                    lines.Insert(0, "workers: [{name: w1, host: localhost, port: 45000}]");
            }
            catch (Exception)
            {
                // An undocumented exception: return the input, so that the check finds it.
                break;
            }
        }

        return Encoding.UTF8.GetBytes(string.Join('\n', lines));
    }

    public override bool Check(byte[] input)
    {
        File.WriteAllBytes(_path, input);
        DpwaOptions options;
        try
        {
            options = DpwaOptions.Load(_path);
            options.Validate();
        }
        catch (DpwaConfigurationException e)
        {
            Require(e.Errors.Count > 0 && !e.IsTransient, "a file is refused without an error");
            foreach (ConfigurationError error in e.Errors)
            {
                Require(error.File == _path, "an error does not name its file");
                Require(error is { Line: > 0, Column: > 0 } or { Line: 0, Column: 0 }, "an error is nowhere");
                ForPeople.Check(error.Message, longest: 1000);
            }

            ForPeople.Check(e.Message, lines: true, longest: e.Errors.Count * 1000);
            return false;
        }
        finally
        {
            File.Delete(_path);
        }

        Require(options.Source == _path, "options do not know their file");
        DpwaOptions again = DpwaOptions.Parse(Settings.Write(options)) with { Source = _path };
        Require(again == options, "a configuration is not read as it was written");
        return true;
    }

    [GeneratedRegex(@"^```yaml\n(?<text>.*?)^```$", RegexOptions.Multiline | RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Block();
}
