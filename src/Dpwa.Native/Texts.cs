using System.Runtime.InteropServices;
using System.Text;

namespace Dpwa.Native;

/// <summary>Converts strings for the C interface.</summary>
internal static unsafe class Texts
{
    /// <summary>
    /// The number of returned strings that stay valid on each thread. Python may run a signal handler, which makes
    /// further calls, before it has read a result.
    /// </summary>
    private const int Kept = 16;

    [ThreadStatic]
    private static Queue<nint>? s_returned;

    [ThreadStatic]
    private static string? s_error;

    [ThreadStatic]
    private static nint s_message;

    /// <summary>The description of the thread's last failure.</summary>
    public static nint Error => Return(s_error ?? "");

    public static void SetError(string message) => s_error = message;

    public static string? Read(byte* text) => Marshal.PtrToStringUTF8((nint)text);

    /// <summary>Reads a string with one entry per line.</summary>
    public static string[] ReadLines(byte* text) =>
        (Read(text) ?? "").Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    /// <summary>Copies a string for the caller, and frees the oldest copy.</summary>
    public static nint Return(string? text)
    {
        if (text is null)
            return 0;
        s_returned ??= new();
        if (s_returned.Count == Kept)
            Marshal.FreeCoTaskMem(s_returned.Dequeue());
        nint copy = Marshal.StringToCoTaskMemUTF8(text);
        s_returned.Enqueue(copy);
        return copy;
    }

    /// <summary>Copies a log message for the caller, and frees the last one. Any number of them leave the other strings valid.</summary>
    public static nint ReturnMessage(string? message)
    {
        Marshal.FreeCoTaskMem(s_message);
        s_message = Marshal.StringToCoTaskMemUTF8(message);
        return s_message;
    }

    /// <summary>Returns a string as null-terminated bytes.</summary>
    public static byte[] Terminated(string text) => Encoding.UTF8.GetBytes(text + '\0');
}
