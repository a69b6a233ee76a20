using System.Text;
using Dpwa.Storage;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Cli.Run.Processes;

/// <summary>The arguments of this process, as <c>ps</c> shows them to every user of the machine.</summary>
internal static class OwnArguments
{
    /// <summary>The position of <c>arg_start</c> in <c>/proc/self/stat</c>, counted from the field after the program's name.</summary>
    private const int StartField = 45;

    /// <summary>Overwrites a secret in the arguments with x. Only Linux allows that, and not in every sandbox.</summary>
    public static void Hide(string secret)
    {
        if (!OperatingSystem.IsLinux()) return;

        // If this fails, the documentation advises a file or a variable on machines with other users.
        BestEffort.Run(() =>
        {
            byte[] bytes = Encoding.UTF8.GetBytes(secret);
            int at = File.ReadAllBytes("/proc/self/cmdline").AsSpan().IndexOf(bytes);
            string[] fields = ProcessTable.StatFields(Environment.ProcessId);
            if (at < 0 || !long.TryParse(fields.ElementAtOrDefault(StartField), out long start) || start == 0)
                return;
            Array.Fill(bytes, (byte)'x');
            using SafeFileHandle memory = File.OpenHandle("/proc/self/mem", FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            RandomAccess.Write(memory, bytes, start + at);
        });
    }
}
