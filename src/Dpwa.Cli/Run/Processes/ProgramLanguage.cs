namespace Dpwa.Cli.Run.Processes;

/// <summary>The advice of <c>dpwa run</c> that depends on the language of the program, as far as its command shows that.</summary>
/// <param name="Interpreter">The way to start a file that is not executable.</param>
/// <param name="HowToJoin">What makes a program join the run.</param>
internal sealed record ProgramLanguage(string Interpreter, string HowToJoin)
{
    public static readonly ProgramLanguage CSharp = new(
        "'dotnet'", "Call DpwaTraining.Join() in the program, as in docs/guides/torchsharp.md.");

    public static readonly ProgramLanguage Python = new(
        "'python'",
        "Programs that use Hugging Face's Trainer, Lightning or YOLO join by themselves, unless a wrapper script resets PYTHONPATH.\n"
            + "In any other program, add dpwa.join().");

    /// <summary>A shell script, for example, may start a program in either language.</summary>
    public static readonly ProgramLanguage Unknown = new(
        "its interpreter",
        "A wrapper script must pass its environment variables on. See \"A worker never joins the run\" in docs/guides/troubleshooting.md.");

    /// <summary>Returns the language of the first word that shows one. Words before it may be wrappers, such as <c>uv run</c>.</summary>
    public static ProgramLanguage Of(IEnumerable<string> command) =>
        command.Select(OfWord).FirstOrDefault(language => language != Unknown, Unknown);

    private static ProgramLanguage OfWord(string word)
    {
        string name = Path.GetFileNameWithoutExtension(word);
        string extension = Path.GetExtension(word);
        if (name is "python" or "python3" || extension is ".py")
            return Python;

        // A build puts the native launcher of a .NET program beside its runtime configuration.
        string stem = extension is ".exe" ? Path.ChangeExtension(word, null) : word;
        bool isBuiltProgram = extension is ".dll" || File.Exists($"{stem}.runtimeconfig.json");
        return name is "dotnet" || isBuiltProgram ? CSharp : Unknown;
    }
}
