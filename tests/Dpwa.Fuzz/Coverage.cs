using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using SharpFuzz.Common;

namespace Dpwa.Fuzz;

/// <summary>
/// The branches that the code under test takes one after the other, and how often. Only code that SharpFuzz has
/// instrumented records them. Without it, the fuzzer works blindly.
/// </summary>
internal static unsafe class Coverage
{
    /// <summary>SharpFuzz numbers branches with 16 bits.</summary>
    public const int Size = 1 << 16;

    private static readonly byte* Map = (byte*)NativeMemory.AllocZeroed(Size);

    /// <summary>Tells the instrumented code where to write, before any of it runs.</summary>
    [ModuleInitializer]
    internal static void Listen() => Trace.SharedMem = Map;

    public static void Clear()
    {
        new Span<byte>(Map, Size).Clear();
        Trace.PrevLocation = 0;
    }

    /// <summary>Adds the branches since <see cref="Clear"/> to those that were seen. Returns whether any is new.</summary>
    public static bool AddTo(byte[] seen)
    {
        if (!new Span<byte>(Map, Size).ContainsAnyExcept((byte)0))
            return false;
        bool isNew = false;
        for (int i = 0; i < Size; i++)
        {
            if (Map[i] == 0)
                continue;

            // A loop that turns twice as often is new; 42 instead of 41 turns are not.
            int turns = 1 << BitOperations.Log2(Map[i]);
            isNew |= (seen[i] & turns) == 0;
            seen[i] |= (byte)turns;
        }

        return isNew;
    }
}
