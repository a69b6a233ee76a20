using System.Runtime.InteropServices;
using System.Runtime.Versioning;
using Microsoft.Win32.SafeHandles;

[assembly: DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]

namespace Dpwa.Transport.SharedMemory;

/// <summary>
/// Shared memory as a file without a name (<c>memfd_create(2)</c>). Another process of the same user opens it through
/// <c>/proc/PID/fd/N</c>. Compared with a file in /dev/shm: the kernel frees it as soon as no process uses it, even
/// after a crash; it can be sealed, so that nobody can truncate it while others read; and the small /dev/shm of
/// containers is no limit.
/// </summary>
[SupportedOSPlatform("linux")]
internal static partial class Memfd
{
    [SupportedOSPlatformGuard("linux")]
    public static bool IsSupported => OperatingSystem.IsLinux() && Environment.Is64BitProcess;

    // MFD_CLOEXEC and MFD_ALLOW_SEALING of memfd_create(2).
    private const uint CloseOnExec = 1;
    private const uint AllowSealing = 2;

    // F_ADD_SEALS, F_GET_SEALS and the F_SEAL flags of fcntl(2).
    private const int AddSeals = 1033;
    private const int GetSeals = 1034;
    private const int SealSeal = 1;
    private const int SealShrink = 2;
    private const int SealGrow = 4;

    // The file mode rw-------.
    private const int OwnerOnly = 0b110_000_000;

    /// <summary>
    /// Creates a file whose length can never change. It uses memory only after <see cref="Reserve"/>.
    /// </summary>
    /// <exception cref="IOException">The system does not allow it.</exception>
    public static SafeFileHandle Create(string name, long length)
    {
        int descriptor = MemfdCreate(name, CloseOnExec | AllowSealing);
        if (descriptor < 0)
            throw Failed("created");
        var file = new SafeFileHandle(descriptor, ownsHandle: true);
        if (FChMod(file, OwnerOnly) == 0
            && FTruncate(file, (nint)length) == 0
            && FCntl(file, AddSeals, SealShrink | SealGrow | SealSeal) == 0)
            return file;
        IOException failure = Failed("set up");
        file.Dispose();
        throw failure;
    }

    /// <summary>Allocates the memory for a part of the file, so that writing to it cannot fail later.</summary>
    /// <exception cref="IOException">There is not enough memory.</exception>
    public static void Reserve(SafeFileHandle file, long offset, long length)
    {
        const int interrupted = 4;
        while (FAllocate(file, 0, (nint)offset, (nint)length) != 0)
        {
            if (Marshal.GetLastPInvokeError() != interrupted)
                throw Failed($"given {length / 1e6:0.#} MB");
        }
    }

    /// <summary>Opens the file of another process. It must belong to this user alone and be sealed.</summary>
    /// <exception cref="IOException">The file cannot be opened, or does not meet these conditions.</exception>
    /// <exception cref="UnauthorizedAccessException">The system denies access.</exception>
    public static SafeFileHandle Open(int process, int descriptor, long length)
    {
        SafeFileHandle file = File.OpenHandle($"/proc/{process}/fd/{descriptor}", FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);

        // The size of struct statx, and the offsets of stx_uid, stx_mode and stx_size in it.
        const int statusBytes = 256;
        const int ownerOffset = 20;
        const int modeOffset = 28;
        const int sizeOffset = 40;

        const int permissionBits = 0xFFF;
        const int ofDescriptor = 0x1000; // AT_EMPTY_PATH
        const uint modeOwnerSize = 0x1 | 0x2 | 0x8 | 0x200; // STATX_TYPE, STATX_MODE, STATX_UID, STATX_SIZE
        Span<byte> status = stackalloc byte[statusBytes];

        // Read the seals first: the properties of a sealed file cannot change afterwards.
        int seals = FCntl(file, GetSeals, 0);
        bool isOurs = StatX(file, "", ofDescriptor, modeOwnerSize, ref MemoryMarshal.GetReference(status)) == 0
            && MemoryMarshal.Read<uint>(status[ownerOffset..]) == GetEffectiveUser()
            && (MemoryMarshal.Read<ushort>(status[modeOffset..]) & permissionBits) == OwnerOnly
            && MemoryMarshal.Read<long>(status[sizeOffset..]) == length;
        if (isOurs && seals >= 0 && (seals & (SealShrink | SealGrow)) == (SealShrink | SealGrow))
            return file;
        file.Dispose();
        throw new IOException("the memory does not belong to a worker of this user");
    }

    private static IOException Failed(string what) => new($"it cannot be {what}: {Marshal.GetLastPInvokeErrorMessage()}");

    [LibraryImport("libc", EntryPoint = "memfd_create", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    private static partial int MemfdCreate(string name, uint flags);

    [LibraryImport("libc", EntryPoint = "ftruncate", SetLastError = true)]
    private static partial int FTruncate(SafeFileHandle file, nint length);

    [LibraryImport("libc", EntryPoint = "fallocate", SetLastError = true)]
    private static partial int FAllocate(SafeFileHandle file, int mode, nint offset, nint length);

    [LibraryImport("libc", EntryPoint = "fchmod", SetLastError = true)]
    private static partial int FChMod(SafeFileHandle file, uint mode);

    [LibraryImport("libc", EntryPoint = "fcntl", SetLastError = true)]
    private static partial int FCntl(SafeFileHandle file, int command, int argument);

    [LibraryImport("libc", EntryPoint = "statx", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
    private static partial int StatX(SafeFileHandle file, string path, int flags, uint mask, ref byte result);

    [LibraryImport("libc", EntryPoint = "geteuid")]
    private static partial uint GetEffectiveUser();
}
