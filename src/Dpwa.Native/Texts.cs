using System.Runtime.InteropServices;
using System.Text;

namespace Dpwa.Native;

/// <summary>Converts strings for the C interface. Returned strings are freed when the same thread calls the next function.</summary>
internal static unsafe class Texts
{
    [ThreadStatic]
    private static List<nint>? s_returned;

    [ThreadStatic]
    private static byte* s_error;

    [ThreadStatic]
    private static byte* s_message;

    /// <summary>The description of the thread's last failure.</summary>
    public static byte* Error => s_error is null ? Return("") : s_error;

    public static string? Read(byte* text) =>
        text is null ? null : Encoding.UTF8.GetString(MemoryMarshal.CreateReadOnlySpanFromNullTerminated(text));

    /// <summary>Reads a string with one entry per line.</summary>
    public static string[] ReadLines(byte* text) =>
        (Read(text) ?? "").Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    /// <summary>Copies a string for the caller.</summary>
    public static byte* Return(string? text)
    {
        if (text is null)
            return null;
        byte* copy = Copy(text);
        (s_returned ??= []).Add((nint)copy);
        return copy;
    }

    /// <summary>Returns a string as null-terminated bytes.</summary>
    public static byte[] Terminated(string text) => Encoding.UTF8.GetBytes(text + '\0');

    /// <summary>Frees the texts that the last function returned.</summary>
    public static void Free()
    {
        s_returned?.ForEach(static text => NativeMemory.Free((void*)text));
        s_returned?.Clear();
    }

    public static void SetError(string message)
    {
        NativeMemory.Free(s_error);
        s_error = Copy(ForCallers(message));
    }

    /// <summary>
    /// Copies a log message for the caller. It is freed by the next log message instead of the next call, so that the
    /// caller can fetch messages before it reads the results of a call.
    /// </summary>
    public static byte* ReturnMessage(string message)
    {
        NativeMemory.Free(s_message);
        return s_message = Copy(message);
    }

    /// <summary>Replaces names of .NET methods with the names that callers know.</summary>
    public static string ForCallers(string message) => message
        .Replace("UpdateSend", "update_send", StringComparison.Ordinal)
        .Replace("UpdateWait", "update_wait", StringComparison.Ordinal)
        .Replace("WeightsLoaded", "weights_loaded", StringComparison.Ordinal)
        .Replace("FinalMerge", "final_merge", StringComparison.Ordinal)
        .Replace("EndTraining", "end_training", StringComparison.Ordinal)
        .Replace("Bootstrap ", "bootstrap ", StringComparison.Ordinal)
        .Replace("UpdateResult.ModelWasReplaced", "the result's model_was_replaced", StringComparison.Ordinal)
        .Replace("torch.random.manual_seed", "torch.manual_seed", StringComparison.Ordinal);

    private static byte* Copy(string text)
    {
        byte[] bytes = Encoding.UTF8.GetBytes(text);
        byte* copy = (byte*)NativeMemory.Alloc((nuint)bytes.Length + 1);
        bytes.CopyTo(new Span<byte>(copy, bytes.Length));
        copy[bytes.Length] = 0;
        return copy;
    }
}
