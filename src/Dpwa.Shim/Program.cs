using System.Runtime.InteropServices;

string name = OperatingSystem.IsWindows() ? "dpwa.dll" : OperatingSystem.IsMacOS() ? "libdpwa.dylib" : "libdpwa.so";
string path = Path.GetFullPath(Path.Combine(AppContext.BaseDirectory, "..", name));
if (!NativeLibrary.TryLoad(path, out nint library) || !NativeLibrary.TryGetExport(library, "dpwa_command", out nint command))
{
    Console.Error.WriteLine($"Cannot load the dpwa command from {path}. Reinstall the package with pip.");
    Environment.ExitCode = 2;
    return;
}

unsafe
{
    fixed (nint* arguments = Array.ConvertAll(args, Marshal.StringToHGlobalUni))
        ((delegate* unmanaged<int, nint*, void>)command)(args.Length, arguments);
}
