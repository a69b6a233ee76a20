using System.Numerics.Tensors;

namespace Dpwa.Tests.Support;

/// <summary>A classifier with one hidden layer.</summary>
internal static class SmallNet
{
    public const int Hidden = 32, Length = Hidden * (SmallData.Inputs + 1 + SmallData.Classes);

    public static void Initialize(Span<float> model, Random random)
    {
        for (int i = 0; i < model.Length; i++)
            model[i] = (2 * random.NextSingle() - 1) * 0.35f;
    }

    public static void Classify(ReadOnlySpan<float> model, float[] point, Span<float> hidden, Span<float> shares)
    {
        shares.Clear();
        for (int h = 0; h < Hidden; h++)
        {
            ReadOnlySpan<float> unit = model.Slice(h * Length / Hidden, Length / Hidden);
            float sum = unit[SmallData.Inputs];
            for (int i = 0; i < point.Length; i++)
                sum += unit[i] * point[i];
            hidden[h] = Math.Max(0, sum);
            for (int c = 0; c < shares.Length; c++)
                shares[c] += hidden[h] * unit[SmallData.Inputs + 1 + c];
        }

        float most = TensorPrimitives.Max<float>(shares), total = 0;
        foreach (ref float share in shares)
            total += share = MathF.Exp(share - most);
        foreach (ref float share in shares)
            share /= total;
    }

    /// <summary>Returns the gradient for a batch of points: of one class, or of all.</summary>
    public static float[] Gradient(ReadOnlySpan<float> model, SmallData data, Random random, int? label, int batch)
    {
        float[] sum = new float[Length];
        Span<float> hidden = stackalloc float[Hidden], errors = stackalloc float[SmallData.Classes];
        for (int n = 0; n < batch; n++)
        {
            int right = (label ?? random.Next(SmallData.Classes)) % SmallData.Classes;
            float[] point = data.Draw(random, right);
            Classify(model, point, hidden, errors);
            errors[right] -= 1;
            for (int h = 0; h < Hidden; h++)
            {
                ReadOnlySpan<float> unit = model.Slice(h * Length / Hidden, Length / Hidden);
                Span<float> gradient = sum.AsSpan(h * Length / Hidden, Length / Hidden);
                float back = 0;
                for (int c = 0; c < errors.Length; c++)
                {
                    gradient[SmallData.Inputs + 1 + c] += errors[c] * hidden[h] / batch;
                    back += errors[c] * unit[SmallData.Inputs + 1 + c] / batch;
                }

                for (int i = 0; i < point.Length && hidden[h] > 0; i++)
                    gradient[i] += back * point[i];
                gradient[SmallData.Inputs] += hidden[h] > 0 ? back : 0;
            }
        }

        return sum;
    }
}
