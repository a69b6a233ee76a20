using System.Diagnostics;
using Dpwa.Storage;
using Dpwa.Tests.Shared;
using Dpwa.Tests.Support;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Transport.Security;

/// <summary>Tests where the user's own key is found and created.</summary>
public sealed class UserKeyTests : IDisposable
{
    private readonly TemporaryFolder _home = new();
    private readonly TemporaryFolder _temporary = new();

    private string KeyFile => _home[UserKey.FileName];

    [Fact]
    public void The_key_is_created_at_first_use_and_only_its_owner_can_read_it()
    {
        string first = Signature(Load());
        Assert.Equal(first, Signature(Load()));
        Assert.Equal(first, Signature(Load(variable: File.ReadAllText(KeyFile))));
        Assert.Equal([KeyFile], Directory.GetFiles(_home.Location));
        Assert.Empty(Directory.GetFiles(_temporary.Location));
        if (!OperatingSystem.IsWindows())
            Assert.Equal(DurableFile.OwnerOnly, File.GetUnixFileMode(KeyFile));

        File.Delete(KeyFile);
        Assert.NotEqual(first, Signature(Load()));
    }

    [Fact]
    public void Sixteen_that_start_at_once_with_an_empty_home_agree_on_one_key()
    {
        for (int round = 0; round < 5; round++)
        {
            string[] signatures = new string[16];
            using var start = new Barrier(signatures.Length);
            Thread[] threads = [.. signatures.Select((_, i) => new Thread(() =>
            {
                start.SignalAndWait();
                signatures[i] = Signature(Load());
            }))];
            Array.ForEach(threads, thread => thread.Start());
            Array.ForEach(threads, thread => thread.Join());

            Assert.Equal([Signature(Load())], signatures.Distinct());
            Assert.Equal([KeyFile], Directory.GetFiles(_home.Location));
            File.Delete(KeyFile);
        }
    }

    [Fact]
    public void The_variable_replaces_the_file()
    {
        UserKey key = Load(variable: Identities.Key);
        Assert.Empty(Directory.GetFiles(_home.Location));
        Assert.Contains($"The local key is in {UserKey.Variable}", Remedy(key), StringComparison.Ordinal);
        Assert.DoesNotContain(Identities.Key, Remedy(key) + key, StringComparison.Ordinal);
    }

    [Fact]
    public void A_weak_key_in_the_variable_is_rejected_and_not_echoed()
    {
        string message = Assert.Throws<DpwaConfigurationException>(() => Load(variable: "hunter2!")).Message;
        Assert.Contains(UserKey.Variable, message, StringComparison.Ordinal);
        Assert.DoesNotContain("hunter2", message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_key_that_others_can_read_is_not_used()
    {
        Assert.SkipWhen(OperatingSystem.IsWindows(), "Windows has no file modes.");
        _home.Write(UserKey.FileName, Identities.Key, DurableFile.OwnerOnly | UnixFileMode.GroupRead);
        Assert.Contains($"chmod 600 {KeyFile}", Assert.Throws<DpwaConfigurationException>(() => Load()).Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("")]
    [InlineData("missing")]
    public void Without_a_home_the_processes_of_a_machine_share_a_temporary_key(string home)
    {
        home = home is "" ? "" : _home[home];
        var key = UserKey.Load(variable: null, home, _temporary.Location);
        Assert.Equal(Signature(key), Signature(UserKey.Load(variable: null, home, _temporary.Location)));
        Assert.Contains($"Give all workers the same {UserKey.Variable}", Remedy(key), StringComparison.Ordinal);
    }

    [Fact]
    public void Without_any_folder_each_process_has_a_key_of_its_own()
    {
        Assert.NotEqual(Signature(Homeless()), Signature(Homeless()));

        UserKey Homeless() => UserKey.Load(variable: null, _home["missing"], _temporary["missing"]);
    }

    [Fact]
    public void A_key_that_another_user_has_placed_in_a_public_folder_is_not_used()
    {
        if (!OperatingSystem.IsLinux() || !Environment.IsPrivilegedProcess)
            throw Xunit.Sdk.SkipException.ForSkip("Only root can give a file to another user.");
        const UnixFileMode everyone = (UnixFileMode)0b1_111_111_111;
        File.SetUnixFileMode(_home.Location, everyone);
        _home.Write(UserKey.FileName, Identities.Key);
        string planted = Signature(Load(variable: Identities.Key));
        Assert.Equal(planted, Signature(Load()));

        using (var chown = Process.Start("chown", ["12345", KeyFile]))
            chown.WaitForExit();
        Assert.NotEqual(planted, Signature(Load()));
    }

    [Theory]
    [InlineData("gpu1", "gpu1")]
    [InlineData("fd00::1", "[fd00::1]")]
    public void The_remedy_is_one_command_or_a_token(string host, string forScp)
    {
        string remedy = Remedy(Load(), host);
        Assert.Contains($"'scp -p {forScp}:.dpwa.key {KeyFile}'", remedy, StringComparison.Ordinal);
        Assert.Contains("token", remedy, StringComparison.Ordinal);
    }

    public void Dispose()
    {
        _home.Dispose();
        _temporary.Dispose();
    }

    private static string Signature(UserKey key) => Convert.ToHexString(key.Sign("message"u8));

    private static string Remedy(UserKey key, string host = "gpu1") => key.Mismatch(new WorkerAddress("w1", host, 23700)).Text;

    private UserKey Load(string? variable = null) => UserKey.Load(variable, _home.Location, _temporary.Location);
}
