using System.Runtime.CompilerServices;
using System.Text;

namespace Dpwa.Fuzz;

/// <summary>Code that reads untrusted bytes, and the promises that it must keep for all inputs.</summary>
internal abstract class FuzzTarget
{
    /// <summary>The repository's folder <c>tests</c>.</summary>
    public static string Tests { get; } = Path.GetFullPath(Path.Combine(Here(), "..", ".."));

    /// <summary>The name of the target, and of its folder in <c>tests/corpus</c>.</summary>
    public abstract string Name { get; }

    /// <summary>The file extension of its inputs.</summary>
    public virtual string Extension => ".bin";

    /// <summary>Whether this system can run the target.</summary>
    public virtual bool IsSupported => true;

    /// <summary>The maximum length of an input in bytes.</summary>
    public virtual int Longest => 4096;

    /// <summary>Byte sequences that random changes would not find.</summary>
    public virtual IReadOnlyList<byte[]> Words => [];

    public string Folder => Path.Combine(Tests, "corpus", Name);

    /// <summary>The files with its inputs in <c>tests/corpus</c>.</summary>
    public IEnumerable<string> Corpus => Directory.Exists(Folder) ? Directory.EnumerateFiles(Folder).Order(StringComparer.Ordinal) : [];

    /// <summary>Returns valid inputs to start with, in addition to those in the folder.</summary>
    public abstract IEnumerable<byte[]> Seeds();

    /// <summary>
    /// Corrects checksums, lengths and other values that random changes would not get right. Other errors remain.
    /// </summary>
    public virtual byte[] Repair(byte[] input, Random random) => input;

    /// <summary>
    /// Runs the code under test with an input. Returns whether it accepts the input. Throws if a promise is broken.
    /// Undocumented exceptions of the code under test are failures too.
    /// </summary>
    public abstract bool Check(byte[] input);

    /// <summary>
    /// Returns the maximum number of bytes that may be allocated for an input of this length, including those of the
    /// check itself.
    /// </summary>
    public virtual long MaxAllocated(int length) => 256 * 1024 + 64L * length;

    /// <summary>Returns how the code under test breaks a promise with this input; null if it keeps them all.</summary>
    public string? FailureOf(byte[] input, out bool accepted)
    {
        accepted = false;
        long allocated = 0;

        // The first call also allocates memory that does not depend on the input.
        for (int call = 0; call < 2; call++)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            try
            {
                accepted = Check(input);
            }
            catch (Exception e)
            {
                return e.ToString();
            }

            allocated = GC.GetAllocatedBytesForCurrentThread() - before;
            if (allocated <= MaxAllocated(input.Length))
                return null;
        }

        return $"{allocated:N0} bytes were allocated for an input of {input.Length:N0}";
    }

    /// <summary>Encodes texts for <see cref="Words"/>.</summary>
    protected static IEnumerable<byte[]> Texts(params IEnumerable<string> texts) => texts.Select(Encoding.UTF8.GetBytes);

    public static void Require(bool holds, string otherwise)
    {
        if (!holds)
            throw new InvariantViolationException(otherwise);
    }

    private static string Here([CallerFilePath] string here = "") => here;
}

/// <summary>The code under test has broken a promise that it must keep for every input.</summary>
internal sealed class InvariantViolationException(string message) : Exception(message);
