using System.Diagnostics;
using System.Globalization;
using Dpwa.TorchSharp;
using TorchSharp;
using TorchSharp.Modules;
using static TorchSharp.torch;

namespace Dpwa.Gpu;

/// <summary>Measures how much longer Dpwa makes the step of a GPT.</summary>
/// <remarks>
/// Rank 0 trains, first without Dpwa and then with it. Rank 1 stands for a peer on another GPU: between two of those steps, it only
/// moves its weights by noise.
/// </remarks>
internal sealed class Cost
{
    private const int BatchSize = 16;
    private const double LearningRate = 6e-4;

    // The shares of this worker's steps between which steps are measured. After that, the workers no longer wait for each other.
    private const double MeasuredFrom = 0.4;
    private const double MeasuredUntil = 0.9;

    private static readonly (int Vocabulary, int Width, int Layers, int Context) Size =
        Trial.IsOnGpu ? (8192, 768, 12, 512) : (256, 64, 1, 16);

    private static readonly double Seconds = Trial.IsOnGpu ? 16 : 1;

    private readonly Gpt _net;
    private readonly Parameter[] _weights;
    private readonly AdamW _optimizer;

    private Cost()
    {
        manual_seed(0);
        backends.cuda.matmul.allow_tf32 = true;
        _net = new Gpt(Size.Vocabulary, Size.Width, Size.Layers, Size.Context).to(Trial.Device);
        _weights = [.. _net.parameters()];
        _optimizer = optim.AdamW(_weights, LearningRate, beta2: 0.95, weight_decay: 0.1);
    }

    public static void Run()
    {
        if (Trial.Rank == 0)
            new Cost().Train();
        else
            new Cost().KeepPace();
    }

    /// <summary>Returns the megabytes that all processes use on the GPUs, which TorchSharp cannot tell.</summary>
    private static double GpuMegabytes()
    {
        if (!Trial.IsOnGpu)
            return 0;
        var query = new ProcessStartInfo("nvidia-smi", "--query-gpu=memory.used --format=csv,noheader,nounits")
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
        };
        try
        {
            using Process process = Process.Start(query)!;
            string[] mebibytes = process.StandardOutput.ReadToEnd().Split('\n', StringSplitOptions.RemoveEmptyEntries);
            return mebibytes.Sum(one => double.Parse(one, CultureInfo.InvariantCulture)) * (1 << 20) / 1e6;
        }
        catch (Exception e) when (e is System.ComponentModel.Win32Exception or FormatException)
        {
            return double.NaN;
        }
    }

    private static double Median(IEnumerable<double> values) => values.Order().ElementAt(values.Count() / 2);

    /// <summary>Returns the steps of each worker, for the milliseconds that one takes.</summary>
    private static int PlannedSteps(double pace) => Math.Max(48, (int)(1e3 * Seconds / pace));

    private void Train()
    {
        List<double> alone = MeasureAlone();
        double gpuBefore = GpuMegabytes();
        long hostBefore = Environment.WorkingSet;
        Trial.Exchange("pace", $"{alone.Average()}");
        using var turns = Turns.Connect();

        var watch = Stopwatch.StartNew();
        using DpwaTraining<int> training = Join(alone.Average());
        _ = training.Epoch;
        double join = watch.Elapsed.TotalSeconds;
        List<(double Milliseconds, double InDpwa)> steps = [];
        double last = 0;
        bool takesTurns = true;
        WorkerDecisions decisions = new();
        long host = 0;
        watch.Restart();
        foreach (int _ in training.Epochs.SelectMany(_ => training.Loader))
        {
            double inDpwa = Step(loss => training.Step(loss));
            last = watch.Elapsed.TotalMilliseconds;
            double progress = (double)training.StepsTaken / PlannedSteps(alone.Average());
            if (takesTurns && progress >= MeasuredUntil)
            {
                (decisions, host) = (Trial.DecisionsOf(training), Environment.WorkingSet);
                takesTurns = false;
                turns.Dispose();
            }

            if (takesTurns)
            {
                if (progress >= MeasuredFrom)
                    steps.Add((last, inDpwa));
                turns.Give();
                turns.TryTake();
            }

            watch.Restart();
        }

        // The final merge is usually a part of the last step.
        training.Finish().Save("model.dat", path => File.WriteAllText(path, "Only the duration counts."));
        double end = watch.Elapsed.TotalSeconds + last / 1e3;
        double[] steady = [.. steps.Select(one => one.Milliseconds)];
        using var process = Process.GetCurrentProcess();
        Trial.Report(
            $"{_weights.Sum(one => one.NumberOfElements) / 1e6:F1} M",
            $"{Environment.ProcessorCount}",
            $"{alone.Average():F1} ({Median(alone):F1})",
            $"{steady.Average():F1} ({Median(steady):F1})",
            $"{100 * (steady.Average() / alone.Average() - 1):F1} %",
            $"{Median(steps.Select(one => one.InDpwa)):F1}",
            $"{decisions.StepsPerVisit:F1}",
            decisions.StagesAsynchronously ? "yes" : "no",
            $"{(host - hostBefore) / 1e6:F0} ({(process.PeakWorkingSet64 - hostBefore) / 1e6:F0})",
            $"{(GpuMegabytes() - gpuBefore) / 2:F0}",
            $"{join:F1}",
            $"{end:F1}");
    }

    /// <summary>Returns the milliseconds of some steps without Dpwa, which leave the weights as they are.</summary>
    private List<double> MeasureAlone()
    {
        SetRate(0);
        for (int step = 0; step < 8; step++)
            Step(_ => _optimizer.step());
        Trial.Exchange("ready");
        List<double> steps = [];
        while (steps.Count < 4 || steps.Sum() < 1e3 * Seconds / 4)
        {
            var watch = Stopwatch.StartNew();
            Step(_ => _optimizer.step());
            steps.Add(watch.Elapsed.TotalMilliseconds);
        }

        SetRate(LearningRate);
        return steps;
    }

    /// <summary>Trains on random tokens, and reads the loss as a loop does that logs it. Returns the milliseconds of the update.</summary>
    private double Step(Action<Tensor> update)
    {
        using DisposeScope scope = NewDisposeScope();
        Tensor loss = _net.Loss(randint(Size.Vocabulary, [BatchSize, Size.Context + 1], ScalarType.Int64, Trial.Device));
        _optimizer.zero_grad();
        loss.backward();
        nn.utils.clip_grad_norm_(_weights, 1);
        var watch = Stopwatch.StartNew();
        update(loss);
        loss.ToDouble();
        return watch.Elapsed.TotalMilliseconds;
    }

    private void KeepPace()
    {
        const int Shifts = 4096;
        using Tensor noise = randn(_weights.Max(one => one.NumberOfElements) + Shifts, device: Trial.Device) * LearningRate;
        Trial.Exchange("ready");
        double pace = double.Parse(Trial.Exchange("pace"), CultureInfo.InvariantCulture);
        using var turns = Turns.Connect();
        using DpwaTraining<int> training = Join(pace);

        // With a learning rate, Dpwa would take the noise for a second optimizer step.
        SetRate(0);
        foreach (int _ in training.Epochs.SelectMany(_ => training.Loader))
        {
            bool hasTurn = turns.TryTake();
            using DisposeScope scope = NewDisposeScope();
            long step = training.StepsTaken;
            foreach (Parameter weight in _weights.Where((_, index) => index % 4 == step % 4))
                weight.detach().view(-1).add_(noise.narrow(0, 8 * step % Shifts, weight.NumberOfElements));
            training.Step(loss: 1);
            if (hasTurn)
                turns.Give();
            else
                Thread.Sleep(TimeSpan.FromMilliseconds(pace));
        }

        training.Finish().Save("model.dat", path => File.WriteAllText(path, "Only the duration counts."));
    }

    private DpwaTraining<int> Join(double pace) =>
        DpwaTraining.Join(_net, _optimizer, [.. Enumerable.Range(0, 2 * PlannedSteps(pace))], epochs: 1, options: Trial.Options);

    private void SetRate(double rate) => _optimizer.ParamGroups.Single().LearningRate = rate;
}
