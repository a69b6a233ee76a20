using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using TorchSharp.Modules;

namespace Dpwa.Benchmarks.Learning.Transformer.Rivals;

/// <summary>A method in which all workers synchronize their models at the same time.</summary>
internal interface IRival
{
    /// <summary>The number of steps that a last all-reduce of the models takes.</summary>
    double MergeTime { get; }

    /// <summary>Changes the models, workers × values, after a step. Steps are counted from 1.</summary>
    void Synchronize(int step, float[][] models);
}

/// <summary>
/// Trains with a rival, which may fill the link all the time. Its rounds end by the clock, as SparseLoCo's do in production, and a
/// straggler contributes the steps that it has completed. With <see cref="Recipe.Waits"/>, all workers take each step together instead.
/// </summary>
/// <remarks>
/// In the rival's favor, its messages have neither headers nor a delay, a straggler's gradient is never stale, and the final model is the
/// exact mean.
/// </remarks>
internal static class Lockstep
{
    public static Figures Run(TextLearner[] learners, Recipe recipe)
    {
        Parameter[][] nets = [.. learners.Select(learner => learner.Net.parameters().ToArray())];
        float[][] models = [.. nets.Select(net => new float[net.Sum(parameter => parameter.numel())])];
        Copy(nets[0], models[0], isToNet: false);

        // While the workers wait for a straggler, the link carries more in each of their steps.
        var budget = new LinkBudget((double)recipe.Link / recipe.OthersSlowdown, recipe.Workers);
        IRival rival = recipe.Method switch
        {
            Recipe.LocalSgd => new LocalSgd(budget),
            Recipe.DiLoCo => new StreamingDiLoCo(budget, models[0], recipe.Gain, recipe.Momentum),
            _ => new SparseLoCo(budget, models[0], recipe.Gain, recipe.Interval),
        };
        for (int step = 0; step < recipe.Steps / recipe.OthersSlowdown; step++)
        {
            bool isStragglerDone = recipe.Waits || (step + 1) % recipe.Slowdown == 0;
            foreach ((TextLearner learner, Parameter[] net, float[] model) in learners.Zip(nets, models))
            {
                if (learner != learners[0] || isStragglerDone)
                    learner.Step(step * recipe.OthersSlowdown);
                Copy(net, model, isToNet: false);
            }

            rival.Synchronize(step + 1, models);
            foreach ((Parameter[] net, float[] model) in nets.Zip(models))
                Copy(net, model, isToNet: true);
        }

        double ownLoss = learners[^1].ValidationLoss();
        Copy(nets[^1], Mean(models), isToNet: true);
        return new(learners[^1].ValidationLoss(), ownLoss, rival.MergeTime * recipe.OthersSlowdown, Utilization: 1);
    }

    public static float[] Mean(IReadOnlyList<float[]> vectors)
    {
        float[] mean = new float[vectors[0].Length];
        foreach (float[] vector in vectors)
            TensorPrimitives.MultiplyAdd(vector, 1f / vectors.Count, mean, mean);
        return mean;
    }

    /// <summary>Returns the part of the values that is due after a step, if each is due once in so many steps.</summary>
    public static Range FragmentAt(int step, int interval, int values) =>
        (int)((long)(step % interval) * values / interval)..(int)((step % interval + 1L) * values / interval);

    private static void Copy(Parameter[] net, Span<float> model, bool isToNet)
    {
        foreach (Parameter parameter in net)
        {
            Span<float> values = MemoryMarshal.Cast<byte, float>(parameter.bytes);
            if (isToNet)
                model[..values.Length].CopyTo(values);
            else
                values.CopyTo(model);
            model = model[values.Length..];
        }
    }
}

/// <summary>The capacity of each worker's link.</summary>
/// <param name="Crossing">The number of steps in which it carries 32 bits for each value of the model.</param>
/// <param name="Workers">The number of workers.</param>
internal readonly record struct LinkBudget(double Crossing, int Workers)
{
    /// <summary>Returns the steps of a ring all-reduce, in which each worker sends 2·(N−1)/N of the values.</summary>
    public double AllReduceTime(double bitsPerValue) => Crossing * bitsPerValue / 32 * 2 * (Workers - 1) / Workers;

    /// <summary>Returns the bits for each value of the model that each worker can send to all others within some steps.</summary>
    public double AllGatherBits(int steps) => 32 * steps / Crossing / (Workers - 1);
}
