using System.Text;

namespace Dpwa.Monitoring;

/// <summary>
/// Ignores errors when writing to a terminal that has been closed. Otherwise, the next line of output would end the program
/// with an <see cref="IOException"/> before it has saved its model.
/// </summary>
internal sealed class TerminalWriter(TextWriter terminal) : TextWriter(terminal.FormatProvider)
{
    public override Encoding Encoding => terminal.Encoding;

    /// <summary>Redirects terminal output through this class. Output to files and pipes still reports errors.</summary>
    public static void Protect()
    {
        if (!Console.IsOutputRedirected)
            Console.SetOut(new TerminalWriter(Console.Out));
        if (!Console.IsErrorRedirected)
            Console.SetError(new TerminalWriter(Console.Error));
    }

    public override void Write(char value) => Try(() => terminal.Write(value));

    public override void Write(char[] buffer, int index, int count) => Try(() => terminal.Write(buffer, index, count));

    public override void Write(string? value) => Try(() => terminal.Write(value));

    // A line and its end are one write, so that lines of several processes do not mix.
    public override void WriteLine(string? value) => Try(() => terminal.WriteLine(value));

    public override void Flush() => Try(terminal.Flush);

    private static void Try(Action write)
    {
        try
        {
            write();
        }
        catch (IOException)
        {
            // The terminal is gone, so the output can be dropped.
        }
    }
}
