using Dpwa.Hosting;
using Dpwa.Storage;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Hosting;

/// <summary>What a restarted program knows of its earlier starts. OneProgramTests has real processes.</summary>
public sealed class RestartMemoryTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Only_a_later_start_is_told_of_the_progress()
    {
        RestartMemory first = Start();
        first.NoteProgress(1, 0.01);
        Assert.False(Start().HadAdvanced(1));

        first.NoteProgress(1, 0.5);

        Assert.Equal((false, true), (first.HadAdvanced(1), Start().HadAdvanced(1)));
    }

    [Fact]
    public void Passing_through_an_earlier_training_forgets_nothing_of_a_later_one()
    {
        RestartMemory first = Start();
        first.BeginTraining(2);
        first.NoteProgress(2, 0.5);

        RestartMemory second = Start();
        second.BeginTraining(1);
        second.NoteProgress(1, 0.5);
        Assert.Equal((2, true), (Start().LatestBeforeRestart, Start().HadAdvanced(2)));

        second.BeginTraining(2);
        Assert.Equal((0, true), (second.LatestBeforeRestart, second.HadAdvanced(2)));
    }

    [Fact]
    public void The_history_of_a_command_with_several_programs_from_an_earlier_release_opens()
    {
        _folder.Write("history.json", """
            {"start":"1799506260000","programs":[{"hash":"3f1c0a9be2d47a10","first":1,"next":2},{"hash":"","first":2,"next":0}],
            "position":1,"number":2,"latest":2,"isCatchingUp":false,"isUnfinished":true,
            "advanced":{"number":2,"start":"1799506260000"},"remoteSaver":null}
            """);

        RestartMemory memory = Start();

        Assert.Equal((2, false, true), (memory.LatestBeforeRestart, memory.HadAdvanced(1), memory.HadAdvanced(2)));
    }

    private RestartMemory Start() => new(new StateStore(_folder.Location));
}
