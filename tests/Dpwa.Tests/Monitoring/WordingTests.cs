using System.Text.RegularExpressions;
using Dpwa.Membership;
using Dpwa.Monitoring;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Monitoring;

/// <summary>Tests that no message or tooltip sends the user of one language to the names of the other.</summary>
public sealed partial class WordingTests
{
    /// <summary>These files choose by the language, or have the reference's text for both.</summary>
    private static readonly string[] ForEachLanguage =
    [
        "Wording.cs", "ProgramLanguage.cs", "InitCommand.cs", "Settings.cs", "WorkerCommand.cs", "SelfTestCommand.cs", "TorchrunOptions.cs",
        "Interpreters.cs",
    ];

    /// <summary>Only .NET programs can cause the errors of these files.</summary>
    private static readonly string[] OnlyForCSharp = ["DpwaConnection.cs", "FlatVector.cs", "ParameterLayout.cs"];

    /// <summary>Names that look like Python's, but belong to TorchSharp, to a file format, to Linux or to the C interface.</summary>
    private static readonly string[] NotOfPython =
    [
        "requires_grad", "named_parameters", "named_buffers", "state_dict", "zero_grad", "cross_entropy", "data_offsets", "memfd_create",
        "dpwa_begin_plan", "running_var", "fetch_probabilty", "dpwa.key",
    ];

    private static readonly HashSet<string> ConfigurationWords = WordsOf(Repository.Read("src/Dpwa/Configuration/Settings.cs"));

    private static readonly HashSet<string> CSharpNames =
        WordsOf(Repository.Read("src/Dpwa/PublicAPI.Unshipped.txt") + Repository.Read("src/Dpwa.TorchSharp/PublicAPI.Unshipped.txt"));

    [Fact]
    public void Each_wording_has_only_the_names_of_its_language()
    {
        Assert.Empty(PartsOf(Wording.CSharp).SelectMany(PythonNamesIn));
        Assert.Empty(PartsOf(Wording.Python).SelectMany(CSharpNamesIn));
    }

    [Fact]
    public void No_message_has_a_name_of_Python()
    {
        IEnumerable<string> found =
            from file in Sources("Dpwa", "Dpwa.Simulation", "Dpwa.TorchSharp", "Dpwa.Cli")
            from name in MessagesIn(File.ReadAllText(file)).SelectMany(PythonNamesIn)
            select $"{Path.GetFileName(file)}: {name}";
        AssertNone(found);
    }

    [Fact]
    public void No_message_that_a_Python_program_can_get_has_a_name_of_CSharp()
    {
        IEnumerable<string> found =
            from file in Sources("Dpwa", "Dpwa.Simulation", "Dpwa.Native", "Dpwa.Cli")
            where !OnlyForCSharp.Contains(Path.GetFileName(file))
            from name in MessagesIn(SharedCodeOf(file)).SelectMany(CSharpNamesIn)
            select $"{Path.GetFileName(file)}: {name}";
        AssertNone(found);
    }

    /// <summary>The public types are those at the top of a project.</summary>
    [Fact]
    public void No_tooltip_of_the_public_API_has_a_name_of_Python()
    {
        IEnumerable<string> found =
            from project in (string[])["Dpwa", "Dpwa.Simulation", "Dpwa.TorchSharp"]
            from file in Directory.EnumerateFiles(Path.Combine(Repository.Root, "src", project), "*.cs")
            let code = Example().Replace(File.ReadAllText(file), "")
            where code.Contains("\npublic ", StringComparison.Ordinal)
            from line in code.Split('\n')
            where line.TrimStart().StartsWith("///", StringComparison.Ordinal)
            from name in PythonNamesIn(line)
            select $"{Path.GetFileName(file)}: {name}";
        AssertNone(found);
    }

    [Fact]
    public void The_dashboard_has_the_names_of_neither_language()
    {
        string page = Path.Combine(Repository.Root, "src", "Dpwa.Cli", "Dashboard", "wwwroot");
        IEnumerable<string> scripts = Directory.EnumerateFiles(Path.Combine(page, "js")).Select(File.ReadAllText);
        string[] texts = [File.ReadAllText(Path.Combine(page, "index.html")), .. scripts.SelectMany(MessagesIn)];
        Assert.Empty(texts.SelectMany(PythonNamesIn).Concat(texts.SelectMany(CSharpNamesIn)));
    }

    [Theory]
    [InlineData("""Say("Pass divide_data=False.");""", "divide_data =False")]
    [InlineData("""Say($"Add dpwa.join() to {file_name}.");""", "dpwa.join")]
    [InlineData("""Say("Set PYTHONHASHSEED, or call UpdateWait."); // "In Python" """, "PYTHONHASHSEED UpdateWait")]
    [InlineData("""Say("Set 'timeout_ms' in dpwa.yaml.");""", "")]
    public void The_names_of_a_language_are_recognized(string code, string names)
    {
        string message = Assert.Single(MessagesIn(code));
        Assert.Equal(names, string.Join(' ', PythonNamesIn(message).Concat(CSharpNamesIn(message))));
    }

    [Fact]
    public void A_setting_in_which_workers_differ_has_the_name_of_the_option() => Assert.Equal(
        "its DdpRanks (4 instead of 2)", Fingerprint.OfSetting("ddp_ranks", 4).DifferenceFrom(Fingerprint.OfSetting("ddp_ranks", 2)));

    private static void AssertNone(IEnumerable<string> found) =>
        Assert.False(found.Any(), $"Use words that hold for both languages, or {nameof(Wording)}:\n{string.Join('\n', found)}");

    private static IEnumerable<string> PartsOf(Wording wording) =>
        typeof(Wording).GetProperties().Select(property => property.GetValue(wording)).OfType<string>();

    private static IEnumerable<string> PythonNamesIn(string text) =>
        PythonName().Matches(text).Select(match => match.Value).Except(ConfigurationWords.Where(IsSnakeCase)).Except(NotOfPython);

    private static IEnumerable<string> CSharpNamesIn(string text) =>
        from match in CSharpName().Matches(text)
        where match.Value is "C#" || CSharpNames.Contains(match.Groups["name"].Value)
        select match.Value;

    private static bool IsSnakeCase(string word) => word.Contains('_', StringComparison.Ordinal) && char.IsLower(word[0]);

    private static HashSet<string> WordsOf(string text) => [.. Word().Matches(text).Select(match => match.Value)];

    /// <summary>Returns the string literals that have several words, without their placeholders.</summary>
    private static IEnumerable<string> MessagesIn(string code) =>
        from match in CommentOrLiteral().Matches(code)
        let text = Placeholder().Replace(match.Groups["text"].Value, "")
        where text.Contains(' ', StringComparison.Ordinal) && !SqlOrExample().IsMatch(text)
        select text;

    /// <summary>Returns a file's code without the log messages that only the TorchSharp package writes.</summary>
    private static string SharedCodeOf(string file)
    {
        string code = File.ReadAllText(file);
        if (Path.GetFileName(file) != "LogMessages.cs")
            return code;
        HashSet<string> usedByEngine = WordsOf(string.Concat(Sources("Dpwa", "Dpwa.Cli").Except([file]).Select(File.ReadAllText)));
        return string.Concat(LogMessage().Matches(code).Where(message => usedByEngine.Contains(message.Groups["name"].Value)));
    }

    private static IEnumerable<string> Sources(params string[] projects) =>
        from project in projects
        from file in Directory.EnumerateFiles(Path.Combine(Repository.Root, "src", project), "*.cs", SearchOption.AllDirectories)
        where !Path.GetRelativePath(Repository.Root, file).Split(Path.DirectorySeparatorChar).Contains("obj")
        where !ForEachLanguage.Contains(Path.GetFileName(file))
        select file;

    [GeneratedRegex(
        @"(?<!::)\b[a-z]+(?:_[a-z]+)+\b|\bdpwa\.(?!yaml)\w+|=(?:True|False|None)\b|\(\w+=\)"
            + @"|\b[Pp]ython|PYTHON\w+|PyTorch|\bDistributed[A-Z]\w+")]
    private static partial Regex PythonName();

    /// <summary>Matches a name of several capitalized words, or a call of a capitalized one.</summary>
    [GeneratedRegex(@"\bC#|\b(?<name>(?:[A-Z][a-z]+){2,})\b|\b(?<name>[A-Z][a-z]+)\(")]
    private static partial Regex CSharpName();

    [GeneratedRegex(@"//.*|'(?:[^'\\\n]|\\.)'|""{3}(?<text>[\s\S]*?)""{3}|""(?<text>(?:[^""\\\n]|\\.)*)""|`(?<text>[^`]*)`")]
    private static partial Regex CommentOrLiteral();

    /// <summary>A placeholder that contains a literal is cut in two by <see cref="CommentOrLiteral"/>.</summary>
    [GeneratedRegex(@"\{[^}]*(?:\}|$)|^[^{]*\}")]
    private static partial Regex Placeholder();

    [GeneratedRegex(@"\[LoggerMessage\([\s\S]*?partial void (?<name>\w+)")]
    private static partial Regex LogMessage();

    /// <summary>The help has example commands for each language.</summary>
    [GeneratedRegex(@"\b(?:SELECT|INSERT|UPDATE|CREATE|PRAGMA)\b|^dpwa run .* -- ")]
    private static partial Regex SqlOrExample();

    [GeneratedRegex(@"<code>[\s\S]*?</code>")]
    private static partial Regex Example();

    [GeneratedRegex(@"\w+")]
    private static partial Regex Word();
}
