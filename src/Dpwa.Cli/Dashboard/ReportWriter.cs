using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Dpwa.Cli.Output;

namespace Dpwa.Cli.Dashboard;

/// <summary>
/// Writes the page and a run as one HTML file that loads nothing from any address. Scripts become data addresses in an
/// import map. They import each other by name, because relative addresses do not work within data addresses.
/// </summary>
internal static partial class ReportWriter
{
    private const int Points = 1000;

    private const string Policy =
        """
        <meta http-equiv="Content-Security-Policy"
          content="default-src 'none'; script-src 'unsafe-inline' data:; style-src 'unsafe-inline'; img-src data:">
        """;

    /// <summary>Returns the page with a run; null if there is no such run.</summary>
    public static string? Write(RunReader runs, long run)
    {
        if (runs.History(run, Points) is not { } history) return null;
        var imports = new JsonObject();
        foreach (PageFile file in PageFiles.All.Values.Where(file => file.Path.EndsWith(".js", StringComparison.Ordinal)))
            imports[$"dpwa/{file.Path}"] = DataAddress("text/javascript", WithNames(file));
        var importMap = new JsonObject { ["imports"] = imports };
        string scripts =
            $"""
            <script type="importmap">{importMap.ToJsonString()}</script>
            <script type="application/json" id="report">{JsonSerializer.Serialize(history, JsonTypes.Default.RunHistory)}</script>
            <script type="module">import "dpwa/js/main.js";</script>
            """;
        return Text("index.html")
            .Replace("<meta charset=\"utf-8\">", $"<meta charset=\"utf-8\">\n{Policy}", StringComparison.Ordinal)
            .Replace("<link rel=\"stylesheet\" href=\"style.css\">", $"<style>\n{Text("style.css")}</style>", StringComparison.Ordinal)
            .Replace("\"icon.svg\"", $"\"{DataAddress("image/svg+xml", PageFiles.All["icon.svg"].Content)}\"", StringComparison.Ordinal)
            .Replace("<script type=\"module\" src=\"js/main.js\"></script>", scripts, StringComparison.Ordinal);
    }

    /// <summary>Returns a script whose imports use the names of the import map.</summary>
    private static byte[] WithNames(PageFile module)
    {
        if (module.Path.StartsWith("vendor/", StringComparison.Ordinal)) return module.Content;
        var folder = new Uri("file:///" + module.Path);
        string text = Import().Replace(Text(module.Path), match => $"from \"dpwa{new Uri(folder, match.Groups[1].Value).AbsolutePath}\"");
        return Encoding.UTF8.GetBytes(text);
    }

    private static string Text(string path) => Encoding.UTF8.GetString(PageFiles.All[path].Content);

    private static string DataAddress(string type, byte[] content) => $"data:{type};base64,{Convert.ToBase64String(content)}";

    [GeneratedRegex("from \"(\\.{1,2}/[^\"]+)\"")]
    private static partial Regex Import();
}
