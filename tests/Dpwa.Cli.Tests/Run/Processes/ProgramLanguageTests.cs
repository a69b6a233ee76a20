using Dpwa.Cli.Run.Processes;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Run.Processes;

public sealed class ProgramLanguageTests
{
    [Theory]
    [InlineData("/usr/bin/dotnet out/MyTraining.dll --convert model.py", "'dotnet'")]
    [InlineData("out/MyTraining.dll", "'dotnet'")]
    [InlineData("/usr/bin/python3.12 -m train --data dotnet", "'python'")]
    [InlineData("uv run train.py", "'python'")]
    [InlineData("bash train.sh", "its interpreter")]
    public void The_command_shows_the_language(string command, string interpreter) =>
        Assert.Equal(interpreter, ProgramLanguage.Of(command.Split(' ')).Interpreter);

    [Theory]
    [InlineData("My.Training")]
    [InlineData("My.Training.exe")]
    public void The_native_launcher_of_a_dotnet_program_is_recognized(string program)
    {
        using var folder = new TemporaryFolder();
        folder.Write("My.Training.runtimeconfig.json", "{}");
        Assert.Same(ProgramLanguage.CSharp, ProgramLanguage.Of([folder[program]]));
    }
}
