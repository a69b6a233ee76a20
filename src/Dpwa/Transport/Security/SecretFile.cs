using System.Text;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Transport.Security;

/// <summary>Reads the files of certificates and keys. Messages never contain their content.</summary>
internal static class SecretFile
{
    private const int Largest = 64 * 1024;
    private const UnixFileMode Others =
        UnixFileMode.GroupRead
        | UnixFileMode.GroupWrite
        | UnixFileMode.GroupExecute
        | UnixFileMode.OtherRead
        | UnixFileMode.OtherWrite
        | UnixFileMode.OtherExecute;

    /// <summary>Returns the text of a public file.</summary>
    /// <exception cref="DpwaConfigurationException">The file cannot be read.</exception>
    public static string ReadPublic(string path, string what) => Read(path, what, isSecret: false);

    /// <summary>Returns the text of a secret file. Like ssh, it rejects a file that others can access.</summary>
    /// <exception cref="DpwaConfigurationException">The file cannot be read, or others can access it.</exception>
    public static string ReadSecret(string path, string what) => Read(path, what, isSecret: true);

    /// <summary>Creates an error about a file, or about the options if <paramref name="path"/> is null.</summary>
    public static DpwaConfigurationException Wrong(string? path, string message) => new([new(path, 0, 0, message)]);

    private static string Read(string path, string what, bool isSecret)
    {
        try
        {
            // On Windows, the process that has just created the file may still have it open for the rename.
            using SafeFileHandle file = File.OpenHandle(path, share: FileShare.Read | FileShare.Delete);

            // Check the open file instead of the path, which may point to another file a moment later.
            if (isSecret && !OperatingSystem.IsWindows() && (File.GetUnixFileMode(file) & Others) != UnixFileMode.None)
                throw Wrong(
                    path,
                    $"{what} cannot be used because other users can access the file; run 'chmod 600 {path}', and create a new one if "
                        + "someone may have read it");
            byte[] bytes = new byte[Largest + 1];
            int length = 0;
            while (length < bytes.Length)
            {
                int count = RandomAccess.Read(file, bytes.AsSpan(length), length);
                if (count == 0)
                    break;
                length += count;
            }

            return length <= Largest
                ? Encoding.UTF8.GetString(bytes, 0, length)
                : throw Wrong(path, $"the file is larger than {Largest / 1024} KiB, so it cannot be {what}");
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            throw Wrong(path, $"the file does not exist; it should be {what} (the full path is '{Path.GetFullPath(path)}')");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException or NotSupportedException)
        {
            throw Wrong(path, $"{what} cannot be read: {e.Message}");
        }
    }
}
