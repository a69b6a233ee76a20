using System.Runtime.InteropServices;
using System.Runtime.Versioning;
using Dpwa.Transport.Rpc;
using Dpwa.Transport.SharedMemory;
using Microsoft.Win32.SafeHandles;

namespace Dpwa.Tests.Transport.SharedMemory;

/// <summary>Tests tickets. They come from a peer, so a ticket must open the memory of that peer or nothing.</summary>
[SupportedOSPlatform("linux")]
public sealed partial class TicketTests : IDisposable
{
    private static readonly ParameterLayout Layout = ParameterLayout.Flat(1000);

    private readonly SharedSlots _memory;
    private readonly SharedTicket _ticket;

    public TicketTests()
    {
        Assert.SkipUnless(Memfd.IsSupported, "Shared memory is Linux's.");
        _memory = new SharedSlots(Layout.PayloadLength);
        Assert.True(SharedTicket.TryDecode(_memory.Ticket, out _ticket));
    }

    [Fact]
    public void The_right_ticket_opens_the_memory()
    {
        using IPeerMemory? peer = _memory.TryOpen(_memory.Ticket, out _);
        Assert.NotNull(peer);
    }

    [Theory]
    [InlineData(0, 3)]
    [InlineData(-1, 3)]
    [InlineData(1, -3)]
    public void A_ticket_out_of_bounds_is_rejected(int process, int descriptor) =>
        Assert.False(SharedTicket.TryDecode(new SharedTicket(process, descriptor, 1).Encode(), out _));

    [Fact]
    public void A_ticket_of_another_length_is_rejected()
    {
        byte[] longer = [.. _memory.Ticket, 0];
        for (int length = 0; length <= longer.Length; length++)
            Assert.Equal(length == SharedTicket.Size, SharedTicket.TryDecode(longer.AsSpan(0, length), out _));
    }

    /// <summary>Except in the process: the system shows the same files for each thread of it.</summary>
    [Fact]
    public void A_ticket_with_any_changed_bit_opens_nothing()
    {
        for (int bit = 8 * sizeof(int); bit < 8 * SharedTicket.Size; bit++)
        {
            byte[] bytes = [.. _memory.Ticket];
            bytes[bit / 8] ^= (byte)(1 << (bit % 8));
            AssertNothingOpens(bytes);
        }
    }

    [Fact]
    public void Random_bytes_open_nothing()
    {
        var random = new Random(1);
        byte[] bytes = new byte[SharedTicket.Size];
        for (int i = 0; i < 10_000; i++)
        {
            random.NextBytes(bytes);

            // Small numbers are those of real processes and descriptors.
            int process = random.Next(2) == 0 ? Environment.ProcessId : random.Next(1000);
            if (i % 2 == 0)
                new SharedTicket(process, random.Next(300), 1).Encode().CopyTo(bytes, 0);
            AssertNothingOpens(bytes);
        }
    }

    /// <summary>Once open, it would be refused for another reason.</summary>
    [Fact]
    public void A_file_on_a_disk_is_not_even_opened()
    {
        string path = Path.GetTempFileName();
        try
        {
            using SafeFileHandle file = File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite);
            RandomAccess.SetLength(file, SharedMapping.LengthOf(Layout.PayloadLength));
            string problem = AssertNothingOpens((_ticket with { Descriptor = (int)file.DangerousGetHandle() }).Encode());
            Assert.Equal("the peer runs on another host, in another container, or as another user", problem);
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Theory]
    [InlineData(UnixFileMode.GroupRead)]
    [InlineData(UnixFileMode.OtherWrite)]
    public void Memory_that_other_users_may_open_is_not_read(UnixFileMode others)
    {
        File.SetUnixFileMode($"/proc/self/fd/{_ticket.Descriptor}", UnixFileMode.UserRead | UnixFileMode.UserWrite | others);
        Assert.Equal("the memory does not belong to a worker of this user", AssertNothingOpens(_memory.Ticket));
    }

    [Fact]
    public void The_memory_of_another_model_is_not_read()
    {
        using var other = new SharedSlots(ParameterLayout.Flat(10_000).PayloadLength);
        Assert.Equal("the memory does not belong to a worker of this user", AssertNothingOpens(other.Ticket));
    }

    [Fact]
    public void Memory_that_is_shared_cannot_be_truncated()
    {
        long length = SharedMapping.LengthOf(Layout.PayloadLength);
        using SafeFileHandle file = Memfd.Open(_ticket.Process, _ticket.Descriptor, length);
        Assert.ThrowsAny<Exception>(() => RandomAccess.SetLength(file, 0));
        Assert.Equal(length, RandomAccess.GetLength(file));
    }

    /// <summary>If its owner truncated it, the process that reads it would crash.</summary>
    [Fact]
    public void Memory_that_can_be_truncated_is_not_read()
    {
        using var file = new SafeFileHandle(MemfdCreate("dpwa", 0), ownsHandle: true);
        RandomAccess.SetLength(file, SharedMapping.LengthOf(Layout.PayloadLength));
        File.SetUnixFileMode(file, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        string problem = AssertNothingOpens((_ticket with { Descriptor = (int)file.DangerousGetHandle() }).Encode());
        Assert.Equal("the memory does not belong to a worker of this user", problem);
    }

    /// <summary>A limitation that SECURITY.md documents.</summary>
    [Fact]
    public void A_process_of_the_same_user_can_write_to_shared_memory()
    {
        using SafeFileHandle file = Memfd.Open(
            _ticket.Process, _ticket.Descriptor, SharedMapping.LengthOf(Layout.PayloadLength));
        byte[] written = [1, 2, 3], read = new byte[3];
        RandomAccess.Write(file, written, 4096);
        Assert.Equal(3, RandomAccess.Read(file, read, 4096));
        Assert.Equal(written, read);
    }

    public void Dispose() => _memory?.Dispose();

    [LibraryImport("libc", EntryPoint = "memfd_create", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int MemfdCreate(string name, uint flags);

    private string AssertNothingOpens(byte[] ticket)
    {
        using IPeerMemory? peer = _memory.TryOpen(ticket, out string problem);
        Assert.Null(peer);
        Assert.NotEmpty(problem);
        return problem;
    }
}
