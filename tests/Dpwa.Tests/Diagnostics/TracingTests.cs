using System.Collections.Concurrent;
using System.Diagnostics;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Diagnostics;

/// <summary>
/// Tests the activity source <c>Dpwa</c>, and the event for each exchange. The source is shared by the whole process,
/// so no other test may run at the same time.
/// </summary>
[Collection(AloneCollection.Name)]
public class TracingTests
{
    [Fact]
    public void An_exchange_is_one_activity_below_the_steps_own()
    {
        using var mesh = VirtualMesh.Published([[1], [1]]);
        using var traces = new Traces();
        using var step = new Activity("step");
        step.Start();
        DateTime began = mesh.Workers[0].Status.Now.UtcDateTime;
        float[] values = [2];
        mesh.Workers[0].UpdateSend(values, 1);
        Assert.Same(step, Activity.Current);
        mesh.Cluster.Run(VirtualMesh.Batch);
        UpdateResult result = mesh.Workers[0].UpdateWait(values, 1);
        Assert.Same(step, Activity.Current);

        Activity exchange = Assert.Single(traces.Of("w1"));
        Assert.Equal(
            ("dpwa.exchange", step.SpanId, ActivityStatusCode.Unset), (exchange.OperationName, exchange.ParentSpanId, exchange.Status));
        Assert.Equal(
            ("w2", "averaged", 0.5, result.Bytes),
            (
                exchange.GetTagItem("dpwa.peer"),
                exchange.GetTagItem("dpwa.outcome"),
                exchange.GetTagItem("dpwa.factor"),
                exchange.GetTagItem("dpwa.bytes")));
        Assert.Equal((began, VirtualMesh.Batch), (exchange.StartTimeUtc, exchange.Duration));
    }

    [Fact]
    public void One_in_vain_is_an_error_that_says_why_and_a_step_without_one_has_none()
    {
        using var mesh = VirtualMesh.Published([[1], [1, 1]]);
        using var traces = new Traces();
        float[] values = [2];
        UpdateResult result = mesh.Step(0, values);
        mesh.Workers[0].UpdateWait(values, 1);

        Activity exchange = Assert.Single(traces.Of("w1"));
        Assert.Equal(
            (ActivityStatusCode.Error, result.Reason, "rejected"),
            (exchange.Status, exchange.StatusDescription, exchange.GetTagItem("error.type")));
        Assert.Null(exchange.GetTagItem("dpwa.factor"));
    }

    private sealed class Traces : IDisposable
    {
        private readonly ConcurrentQueue<Activity> _ended = new();
        private readonly ActivityListener _listener;

        public Traces()
        {
            _listener = new ActivityListener
            {
                ShouldListenTo = source => source.Name == "Dpwa",
                Sample = (ref ActivityCreationOptions<ActivityContext> _) => ActivitySamplingResult.AllDataAndRecorded,
                ActivityStopped = _ended.Enqueue,
            };
            ActivitySource.AddActivityListener(_listener);
        }

        public IEnumerable<Activity> Of(string node) => _ended.Where(a => (string?)a.GetTagItem("dpwa.worker") == node);

        public void Dispose() => _listener.Dispose();
    }
}
