using System.Diagnostics;
using System.Globalization;
using Dpwa.Configuration;
using Dpwa.Execution;
using Dpwa.Methods;
using Dpwa.Monitoring;
using Dpwa.Progress;
using Dpwa.Storage;
using Dpwa.Training;
using Dpwa.Transport;
using Dpwa.Transport.Rpc;

namespace Dpwa.Hosting;

/// <summary>The worker's side of <c>dpwa run --estimate</c>: it measures a few steps, reports them, and waits to be killed.</summary>
/// <remarks>
/// The worker has the world size of the planned run, so the method, the accumulation and the plan are the real ones. But it cannot
/// reach its peers, and never becomes the main process, so the frameworks write no checkpoints and open no trackers.
/// </remarks>
internal sealed class TrialWorker(WorkerContext context, TrainingLoop loop, Func<BoundParts> model, StateStore folder)
{
    /// <summary>The Python package writes the number of the run's evaluations to this entry, if the framework tells it.</summary>
    private const string EvaluationsEntry = "evaluations";

    private readonly TrialSteps _steps = new();
    private long _samples;

    /// <summary>
    /// Returns the options with which a worker keeps clear of a real run. The launcher's configuration would not be enough, because a
    /// program may load another.
    /// </summary>
    public static DpwaOptions Isolate(DpwaOptions options, string name)
    {
        var self = new WorkerAddress(name, "127.0.0.1", 0);
        return options with
        {
            Workers = [.. WorkerNames.AllWorkers(options).Select(other => other.Name == name ? self : other)],
            Discovery = null,

            // The planned workers are on different machines, whatever their addresses say.
            Transport = TransportChoice.Tcp,
        };
    }

    /// <summary>Stands in for every connection to a peer.</summary>
    public static ValueTask<IDuplex> RefuseConnection() =>
        throw new TransportException(new Failure(FailureKind.Unreachable, "a trial has no peers"));

    /// <inheritdoc cref="TrialSteps.SetEvaluating"/>
    public void SetEvaluating(bool isEvaluating) => _steps.SetEvaluating(isEvaluating, context.Now);

    /// <summary>Counts a step. After the last one, it does not return.</summary>
    public void Stepped()
    {
        long samples = loop.Batches.OwnSamples - _samples;
        _samples += samples;
        int batch = loop.Plan.Request?.Batch ?? 0;
        double shareOfBatch = samples > 0 && samples < batch ? (double)samples / batch : 1;

        _steps.Add(context.Now, shareOfBatch);
        if (_steps.AreEnough)
            End();
    }

    /// <summary>Writes the report, and never returns. An exception or an exit would let the program save its untrained model.</summary>
    public void End()
    {
        try
        {
            CreateReport().Write(folder);
        }
        catch (Exception e)
        {
            context.Log.ProgramFailed($"The trial cannot report its result: {e.Message}");
            Process.GetCurrentProcess().Kill();
        }

        using var never = new ManualResetEventSlim();
        never.Wait();
    }

    private TrialEvaluations? ReadEvaluations() => int.TryParse(folder.Read(EvaluationsEntry), CultureInfo.InvariantCulture, out int count)
        ? new TrialEvaluations(count, _steps.LongestEvaluation.TotalSeconds)
        : null;

    private TrialReport CreateReport()
    {
        DpwaOptions options = context.Options;
        ParameterLayout layout = model().Parts.Replica.Layout;
        string method = model().Method.Name;
        LoopPlan plan = loop.Plan;
        RecipeScaling scaling = loop.Scaling;
        int workers = scaling.WorldSize;

        ScalingRule rule = scaling.RuleForAll(plan.Split);
        (int accumulation, int recipeAccumulation) = plan.Request?.Accumulation ?? default;

        // A ledger measures the workers' own data in fractions of each data set, so only its tally has samples.
        long samplesInModel = plan.Request?.Data == DataKind.Own ? plan.Ledger.Tally.Samples : plan.Ledger.Samples;
        return new TrialReport
        {
            UpdatesMade = _steps.Count,
            UpdateSeconds = _steps.Duration?.TotalSeconds * plan.MeanShareOfBatch,
            TrainingSeconds = _steps.TimeWhenWarm.TotalSeconds,
            Evaluations = ReadEvaluations(),
            Workers = workers,
            Weights = layout.ElementsOf(TensorRole.Parameter),
            ModelBytes = layout.PayloadLength,
            Method = method,
            BytesPerUpdate = MethodFactory.EstimateMessageBytes(method, layout, workers) / options.ExchangeEvery,
            MaxUpload = options.MaxUpload,
            Steps = plan.Steps > 0 ? plan.RecipeSteps : null,
            UpdatesPerWorker = plan.Steps > 0 ? plan.StepsPerWorker(workers) : null,
            Resumes = samplesInModel > loop.Batches.OwnSamples,
            HasOwnData = plan.Request is { HasOwnData: true },
            Accumulation = accumulation,
            RecipeAccumulation = recipeAccumulation,
            RecipeStepsPerUpdate = rule.RecipeSteps,
            Optimizer = rule.Kind,
            LrFactor = scaling.PlannedFactor(plan.Split),
            MaxLrFactor = rule.FollowsSlope ? rule.MaxFactor() : null,
            CautiousLrFactor = scaling.FinalFactor is null ? null : rule.FactorForCautiousRate(),
        };
    }
}
