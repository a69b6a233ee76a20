namespace Dpwa.Benchmarks.Learning.Transformer.Rivals;

/// <summary>Local SGD (arXiv 1805.09767): all workers average their float32 models, as often as the link allows.</summary>
internal sealed class LocalSgd(LinkBudget link) : IRival
{
    public double MergeTime { get; } = link.AllReduceTime(bitsPerValue: 32);

    public void Synchronize(int step, float[][] models)
    {
        if (step % Math.Max(1, (int)Math.Round(MergeTime)) != 0)
            return;
        float[] mean = Lockstep.Mean(models);
        foreach (float[] model in models)
            mean.CopyTo(model, 0);
    }
}
