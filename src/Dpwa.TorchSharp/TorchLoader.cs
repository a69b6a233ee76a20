using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Loader;
using System.Runtime.Versioning;
using Dpwa.Transport.SharedMemory;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.TorchSharp;

/// <summary>
/// Loads TorchSharp's native library on Linux systems with an older C++ runtime than it was linked with (Debian 12,
/// Ubuntu 22.04, RHEL 9). It has no effect where the library loads without help.
/// </summary>
/// <remarks>
/// C# programs that reference this package call it automatically. Programs in other languages call
/// <see cref="Install"/> before they use TorchSharp.
/// </remarks>
public static partial class TorchLoader
{
    private const string Binding = "libLibTorchSharp.so";

    /// <summary>
    /// The patches that let TorchSharp's library load with an older libstdc++. Each replaces a symbol name or version hash
    /// with an older one of the same length.
    /// </summary>
    /// <remarks>
    /// The library is linked with gcc 13 but uses none of its features. <c>std::condition_variable::wait</c> has a new
    /// version (GLIBCXX_3.4.30) only because its exception specification changed. <c>std::ios_base_library_init()</c>
    /// (GLIBCXX_3.4.32) is only a marker, so <c>std::get_terminate()</c>, which also has no arguments and no effects, can
    /// replace it.
    /// </remarks>
    private static readonly (byte[] Newer, byte[] Older)[] Replacements =
    [
        ([.. "\0GLIBCXX_3.4.30\0"u8], [.. "\0GLIBCXX_3.4.11\0"u8]),
        ([0x40, 0xf8, 0x97, 0x02, 0, 0], [0x61, 0xf8, 0x97, 0x02, 0, 0]),
        ([.. "\0GLIBCXX_3.4.32\0"u8], [.. "\0GLIBCXX_3.4.20\0"u8]),
        ([0x42, 0xf8, 0x97, 0x02, 0, 0], [0x70, 0xf8, 0x97, 0x02, 0, 0]),
        ([.. "\0_ZSt21ios_base_library_initv\0"u8], [.. "\0_ZSt13get_terminatev\0\0\0\0\0\0\0\0\0"u8]),
    ];

    private static readonly Lock Gate = new();
    private static nint s_library;
    private static int _installed;

    /// <summary>
    /// Registers the loader, which the runtime calls if it cannot load <c>LibTorchSharp</c>. You may call this more
    /// than once. It does nothing on systems other than Linux.
    /// </summary>
    public static void Install()
    {
        if (!OperatingSystem.IsLinux() || Interlocked.Exchange(ref _installed, 1) != 0)
            return;
        AssemblyLoadContext context = AssemblyLoadContext.GetLoadContext(typeof(TorchLoader).Assembly) ?? AssemblyLoadContext.Default;
        context.ResolvingUnmanagedDll += Resolve;
    }

    [ModuleInitializer]
    [SuppressMessage("Usage", "CA2255", Justification = "The loader must be registered before any member of this assembly is called.")]
    internal static void Initialize() => Install();

    /// <summary>Changes the library in place, so that it works with gcc 11.</summary>
    /// <exception cref="InvalidDataException">The library is not the version that this class can patch.</exception>
    internal static void Patch(Span<byte> library)
    {
        foreach ((byte[] newer, byte[] older) in Replacements)
        {
            int at = library.IndexOf(newer);
            if (at < 0 || library.LastIndexOf(newer) != at)
                throw new InvalidDataException("This version of TorchSharp is not supported.");
            older.CopyTo(library[at..]);
        }
    }

    private static nint Resolve(Assembly assembly, string name)
    {
        if (!OperatingSystem.IsLinux() || Path.GetFileNameWithoutExtension(name) is not ("LibTorchSharp" or "libLibTorchSharp"))
            return 0;

        // Several assemblies import the library. Two copies would not know each other's tensors.
        lock (Gate)
        {
            if (s_library == 0)
                s_library = LoadPatched(assembly);
            return s_library;
        }
    }

    /// <summary>Returns 0 if an old C++ runtime is not the cause of the failure.</summary>
    [SupportedOSPlatform("linux")]
    private static nint LoadPatched(Assembly assembly)
    {
        // If files are missing, TorchSharp's own message about a missing libtorch package is correct.
        bool isNewEnough = NativeLibrary.TryLoad("libstdc++.so.6", out nint runtime)
            && NativeLibrary.TryGetExport(runtime, "_ZSt21ios_base_library_initv", out _);
        if (isNewEnough || Find(Binding, assembly) is not { } binding || Find("libtorch.so", assembly) is not { } torch)
            return 0;
        try
        {
            byte[] library = File.ReadAllBytes(binding);
            Patch(library);

            // Load libtorch by its path first, because the copy is in another folder and would not find it.
            NativeLibrary.Load(torch);

            // The copy is in memory, so no other process or user can replace the code, and a read-only disk does not
            // matter.
            using SafeFileHandle copy = Memfd.Create(Binding, library.Length);
            RandomAccess.Write(copy, library, 0);

            // Resolve all symbols now (RTLD_NOW), so that a missing one fails here instead of during training.
            const int now = 2;
            nint loaded = Open($"/proc/self/fd/{copy.DangerousGetHandle()}", now);
            return loaded != 0 ? loaded : throw new DllNotFoundException(Marshal.PtrToStringUTF8(LastError()));
        }
        catch (Exception e) when (e is IOException or InvalidDataException or UnauthorizedAccessException or DllNotFoundException)
        {
            string message =
                $"{binding} needs a newer C++ runtime (GLIBCXX_3.4.32, gcc 13) than this system has, and loading a patched copy failed: "
                + $"{e.Message} Use a system with libstdc++ of gcc 13 or later (Debian 13, Ubuntu 24.04, RHEL 10).";

            // TorchSharp catches this exception and reports a missing package instead, so print the cause.
            Console.Error.WriteLine($"Dpwa: {message}");
            throw new DllNotFoundException(message, e);
        }
    }

    private static string? Find(string file, Assembly assembly) =>
        (AppContext.GetData("NATIVE_DLL_SEARCH_DIRECTORIES") as string ?? "").Split(':')
        .Concat([AppContext.BaseDirectory, Path.GetDirectoryName(assembly.Location) ?? ""])
        .Where(folder => folder.Length > 0)
        .SelectMany(folder => new[] { Path.Combine(folder, file), Path.Combine(folder, "runtimes", "linux-x64", "native", file) })
        .FirstOrDefault(File.Exists);

    [LibraryImport("libc", EntryPoint = "dlopen", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial nint Open(string path, int flags);

    [LibraryImport("libc", EntryPoint = "dlerror")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial nint LastError();
}
