using Dpwa.Monitoring;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Runtime;

/// <summary>Tests the warning about exchanged parameters that nobody trains.</summary>
public class TrainingCheckTests
{
    [Theory]
    [InlineData(300_000, true)]
    [InlineData(200_000, false)]
    public void Parameters_that_never_change_are_reported_if_they_are_most_of_the_model(int frozen, bool isReported)
    {
        using var logs = new RecordingLogs();
        var model = new FineTuned(frozen, trained: 250_000);
        using var mesh = new VirtualMesh(1, new() { LoggerFactory = logs });
        DpwaConnection node = mesh.Connect(0, model);
        for (int step = 0; step < 30; step++)
        {
            node.UpdateSend(1);
            model.Train();
            node.UpdateWait(1);
        }

        LogEntry[] warnings = logs.Of(nameof(LogMessages.ParametersNeverChange));
        Assert.Equal(isReported ? 1 : 0, warnings.Length);
        Assert.All(warnings, warning => warning.AssertIs(
            nameof(LogMessages.ParametersNeverChange), ("Megabytes", 4 * frozen / 1e6), ("Steps", 20), ("Tensor", "encoder.weight")));
    }

    /// <summary>A model of which only the head is trained.</summary>
    private sealed class FineTuned(int frozen, int trained) : IParameterSet
    {
        private readonly byte[][] _values = [new byte[frozen * sizeof(float)], new byte[trained * sizeof(float)]];

        public ParameterLayout Layout { get; } = new([
            new("encoder.weight", [frozen], ElementType.Float32, TensorRole.Parameter),
            new("head.weight", [trained], ElementType.Float32, TensorRole.Parameter)]);

        public Span<byte> Segment(int index) => _values[index];

        public void Train() => _values[1][0]++;
    }
}
