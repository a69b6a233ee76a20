using Dpwa.Hosting;
using Dpwa.Storage;
using Dpwa.Tests.Shared;

namespace Dpwa.Tests.Hosting;

/// <summary>The numbers that the programs of a command get. SeveralProgramsTests has real processes.</summary>
public sealed class LaunchedProgramTests : IDisposable
{
    private const int Skipped = 0;

    private readonly TemporaryFolder _folder = new();
    private int _start;

    public static bool IsLinux => OperatingSystem.IsLinux();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void The_number_advances_only_after_a_training_that_has_ended()
    {
        int[] numbers = [Run("a"), Run("b", trainings: 2), Run("c", ends: false), Run("d")];
        Assert.Equal([1, 2, 4, 4], numbers);
    }

    [Fact(SkipUnless = nameof(IsLinux), Skip = "Elsewhere, a program that has not succeeded keeps its lock while this process lives.")]
    public void A_retry_begins_where_the_failed_program_began()
    {
        int[] numbers = [Run("a"), Run("b", trainings: 2, succeeds: false), Run("b --resume", trainings: 2), Run("c")];
        Assert.Equal([1, 2, 2, 4], numbers);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void The_program_after_one_that_exits_without_a_final_merge_is_a_retry(bool hasMerged)
    {
        Run("a", ends: hasMerged);
        var next = new LaunchedProgram("w1", new StateStore(_folder.Location), $"{_start}");

        next.Begin("b");
        Assert.Equal(!hasMerged, next.IsRetry);

        // This frees the lock.
        next.BeginTraining(next.FirstNumber);
        next.Succeed();
    }

    [Fact]
    public void A_restart_skips_each_program_from_which_the_command_has_gone_on()
    {
        int[] before = [Run("a"), Run("a"), Run("b")];
        _start++;
        int[] after = [Run("a"), Run("a"), Run("b"), Run("c")];

        Assert.Equal([1, 2, 3], before);
        Assert.Equal([Skipped, Skipped, 3, 4], after);
    }

    [Theory]
    [InlineData("b", 2)]
    [InlineData("edited", 1)]
    [InlineData("", 1)]
    public void After_a_restart_only_a_known_program_keeps_its_number(string first, int number)
    {
        Run("a");
        Run("b");
        _start++;
        Assert.Equal(number, Run(first));
    }

    /// <summary>Returns the number of the program's first training.</summary>
    private int Run(string commandLine, int trainings = 1, bool ends = true, bool succeeds = true)
    {
        var program = new LaunchedProgram("w1", new StateStore(_folder.Location), $"{_start}");
        if (!program.Begin(commandLine))
            return Skipped;
        for (int number = program.FirstNumber; number < program.FirstNumber + trainings; number++)
        {
            program.BeginTraining((byte)number);
            if (ends)
                program.EndTraining((byte)(number + 1), remoteSaver: null);
        }

        if (succeeds)
            program.Succeed();
        return program.FirstNumber;
    }
}
