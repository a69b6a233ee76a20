using System.Numerics;
using System.Runtime.CompilerServices;

namespace Dpwa.Tensors.Averaging;

/// <summary>
/// SIMD kernels for averaging. They are fully optimized from their first call, so that early training steps are not slower.
/// </summary>
internal static unsafe class Blend
{
    // Not inlined, so that the speed of a loop does not depend on its caller.
    private const MethodImplOptions Kernel = MethodImplOptions.AggressiveOptimization | MethodImplOptions.NoInlining;

    /// <summary>
    /// Computes <c>result ← newest + a·(theirs − own)</c>, or <c>(1−a)·newest + a·theirs</c> if own is empty. The result
    /// may alias an input. Returns the squared distance between theirs and own.
    /// </summary>
    [MethodImpl(Kernel)]
    public static double Average<T>(
        Span<T> result, ReadOnlySpan<T> newestValues, ReadOnlySpan<T> theirValues, ReadOnlySpan<T> ownValues, T a, bool nonTemporal = false)
        where T : unmanaged, IFloatingPoint<T>
    {
        int length = result.Length;
        T rest = T.One - a;
        fixed (T* to = result, newest = newestValues[..length], theirs = theirValues[..length], own = ownValues)
        {
            Vector<T> take = new(a), keep = new(rest), squares = Vector<T>.Zero, moreSquares = squares;
            int i = 0, width = Vector<T>.Count;
            for (; i + width <= length; i += width)
            {
                Vector<T> mine = Vector.Load(newest + i), peer = Vector.Load(theirs + i);
                Vector<T> difference = peer - (own is null ? mine : Vector.Load(own + i));
                Vector<T> value = own is null ? mine * keep + peer * take : mine + difference * take;

                // Alternate between two accumulators, so that an addition does not wait for the previous one.
                (squares, moreSquares) = (moreSquares, squares + difference * difference);
                if (nonTemporal)
                    value.StoreAlignedNonTemporal(to + i);
                else
                    value.Store(to + i);
            }

            T squared = Vector.Sum(squares + moreSquares);
            for (; i < length; i++)
            {
                T difference = theirs[i] - (own is null ? newest[i] : own[i]);
                squared += difference * difference;
                to[i] = own is null ? newest[i] * rest + theirs[i] * a : newest[i] + difference * a;
            }

            return double.CreateTruncating(squared);
        }
    }

    /// <summary>
    /// Computes <c>x ← x + (newest − before)</c>, and copies the result to <paramref name="copy"/> unless that is empty.
    /// Returns true if the result is finite.
    /// </summary>
    [MethodImpl(Kernel)]
    public static bool Add<T>(Span<T> values, ReadOnlySpan<T> newestValues, ReadOnlySpan<T> beforeValues, Span<T> copy, bool nonTemporal)
        where T : unmanaged, IFloatingPoint<T>
    {
        int length = values.Length;
        fixed (T* x = values, newest = newestValues[..length], before = beforeValues[..length], to = copy)
        {
            // x − x is 0 for a finite number, and NaN for others.
            Vector<T> nanCheck = Vector<T>.Zero, otherNanCheck = nanCheck;
            int i = 0, width = Vector<T>.Count;
            for (; i + width <= length; i += width)
            {
                Vector<T> value = Vector.Load(x + i) + (Vector.Load(newest + i) - Vector.Load(before + i));
                (nanCheck, otherNanCheck) = (otherNanCheck, nanCheck + (value - value));
                value.Store(x + i);
                if (nonTemporal)
                    value.StoreAlignedNonTemporal(to + i);
                else if (to is not null)
                    value.Store(to + i);
            }

            bool isFinite = Vector.EqualsAll(nanCheck + otherNanCheck, Vector<T>.Zero);
            for (; i < length; i++)
            {
                x[i] += newest[i] - before[i];
                isFinite &= T.IsFinite(x[i]);
                if (to is not null)
                    to[i] = x[i];
            }

            return isFinite;
        }
    }

    /// <summary>Computes <c>x ← x + (newest − before)</c>, with a lower bound of min(x, newest) / 2 if that is not negative.</summary>
    [MethodImpl(Kernel)]
    public static void AddStatistic<T>(Span<T> x, ReadOnlySpan<T> newest, ReadOnlySpan<T> before)
        where T : unmanaged, IFloatingPoint<T>
    {
        T half = T.One / (T.One + T.One);
        int i = 0, width = Vector<T>.Count;
        for (; i + width <= x.Length; i += width)
        {
            Vector<T> own = new(x[i..]), now = new(newest[i..]);
            Vector<T> value = own + (now - new Vector<T>(before[i..])), least = Vector.Min(own, now) * half;
            Vector<T> isTooLittle = Vector.GreaterThanOrEqual(least, Vector<T>.Zero) & Vector.LessThan(value, least);
            Vector.ConditionalSelect(isTooLittle, least, value).CopyTo(x[i..]);
        }

        for (; i < x.Length; i++)
        {
            T value = x[i] + (newest[i] - before[i]), least = T.Min(x[i], newest[i]) * half;
            x[i] = least >= T.Zero && value < least ? least : value;
        }
    }
}
