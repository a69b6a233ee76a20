using Dpwa.Monitoring;
using Dpwa.Simulation.Machines;
using Dpwa.Tests.Support;

namespace Dpwa.Tests.Methods.AdPsgd;

/// <summary>Tests the warning for workers that normalize with their own data only.</summary>
public class BatchNormTests
{
    private const int Length = 300;

    [Theory]
    [InlineData(true, TensorRole.Statistic, 2)]
    [InlineData(true, TensorRole.Parameter, 0)]
    [InlineData(false, TensorRole.Statistic, 0)]
    public void BatchNorm_with_non_IID_data_causes_one_warning(bool differ, TensorRole role, int warnings)
    {
        ParameterLayout layout = new([
            new("weight", [Length], ElementType.Float32, TensorRole.Parameter),
            new("running_var", [3], ElementType.Float32, role),
        ]);
        var logs = new RecordingLogs();
        using var mesh = new VirtualMesh(2, new() { LoggerFactory = logs });
        VirtualModel[] models = [new(layout), new(layout)];
        DpwaConnection[] workers = [mesh.Connect(0, models[0]), mesh.Connect(1, models[1])];
        float[][] wanted = [Normal.Values(Length, 1), Normal.Values(Length, differ ? 2 : 1)];
        var random = new Random(1);
        for (int step = 0; step < 600; step++)
        {
            Array.ForEach(workers, worker => worker.UpdateSend(1));
            mesh.Cluster.Run(VirtualMesh.Batch);
            for (int worker = 0; worker < workers.Length; worker++)
            {
                Span<float> weights = models[worker].Values();
                for (int i = 0; i < Length; i++)
                    weights[i] += 0.05f * (wanted[worker][i] + random.NextSingle() - 0.5f - weights[i]);
                workers[worker].UpdateWait(1);
            }
        }

        Assert.Equal(warnings, logs.Of(nameof(LogMessages.BatchNormWithOwnData)).Length);
    }
}
