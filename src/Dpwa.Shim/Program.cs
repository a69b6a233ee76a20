using System.Runtime.InteropServices;

string name = "libdpwa.so";
if (OperatingSystem.IsWindows())
    name = "dpwa.dll";
else if (OperatingSystem.IsMacOS())
    name = "libdpwa.dylib";

string path = Path.GetFullPath(Path.Combine(AppContext.BaseDirectory, "..", name));
nint command;
try
{
    command = NativeLibrary.GetExport(NativeLibrary.Load(path), "dpwa_command");
}
catch (Exception e) when (e is DllNotFoundException or BadImageFormatException or EntryPointNotFoundException)
{
    Console.Error.WriteLine($"Cannot load the dpwa command from {path}. Reinstall the package with pip, or unpack the whole "
        + $"archive. To put the command on the PATH, link to it instead of copying it.\n{e.Message.TrimEnd()}");
    Environment.ExitCode = 2;
    return;
}

unsafe
{
    fixed (nint* arguments = Array.ConvertAll(args, Marshal.StringToHGlobalUni))
        ((delegate* unmanaged<int, nint*, void>)command)(args.Length, arguments);
}
