using System.Globalization;
using System.Text;

namespace Dpwa.Benchmarks.Learning;

/// <summary>A CSV file with one line for each training: its settings, and then its figures. Several processes may use it at once.</summary>
/// <param name="path">The file, which is created if it is missing.</param>
/// <param name="header">Its first line.</param>
internal sealed class ResultFile(string path, string header)
{
    private const int MaxAttempts = 1000;

    /// <summary>Returns the figures of a training, and runs it first if the file lacks them.</summary>
    public double[] GetOrAdd(string settings, Func<string> train)
    {
        string? figures = Find(settings);
        if (figures is null)
            Set(settings, figures = train());
        return [.. figures.Split(',').Select(cell => double.Parse(cell, CultureInfo.InvariantCulture))];
    }

    private string? Find(string settings)
    {
        using FileStream file = Lock();
        return Lines(file).Find(line => IsOf(settings, line))?[(settings.Length + 1)..];
    }

    /// <summary>Adds or replaces the figures of a training, and prints them to show the progress.</summary>
    private void Set(string settings, string figures)
    {
        using FileStream file = Lock();
        List<string> lines = Lines(file);
        string line = $"{settings},{figures}";
        if (lines.FindIndex(old => IsOf(settings, old)) is >= 0 and var index)
            lines[index] = line;
        else
            lines.Add(line);
        file.Position = 0;
        file.Write(Encoding.UTF8.GetBytes(string.Join('\n', lines) + '\n'));
        file.SetLength(file.Position);
        Console.Error.WriteLine(line);
    }

    private static bool IsOf(string settings, string line) => line.StartsWith($"{settings},", StringComparison.Ordinal);

    private List<string> Lines(FileStream file)
    {
        using var reader = new StreamReader(file, leaveOpen: true);
        return [.. reader.ReadToEnd().Split(['\r', '\n'], StringSplitOptions.RemoveEmptyEntries).DefaultIfEmpty(header)];
    }

    /// <summary>Opens the file for this thread alone. .NET cannot wait for the lock of a file, so this polls.</summary>
    private FileStream Lock()
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                return new(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException error) when (error is not DirectoryNotFoundException && attempt < MaxAttempts)
            {
                Thread.Sleep(10);
            }
        }
    }
}
