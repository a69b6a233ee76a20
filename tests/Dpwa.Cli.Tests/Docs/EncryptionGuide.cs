using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Docs;

internal static class EncryptionGuide
{
    /// <summary>Runs the OpenSSL commands of docs/guides/encryption.md, which create <c>cluster.key</c> and <c>certs</c>.</summary>
    public static async Task CreateKeysAsync(string folder)
    {
        TestLimits.NeedsLinux();
        IEnumerable<string> blocks = File.ReadAllText(Path.Combine(Repository.Root, "docs", "guides/encryption.md")).Split("```")
            .Where(block => block.StartsWith("sh\n", StringComparison.Ordinal) && block.Contains("openssl"))
            .Select(block => block["sh\n".Length..]);
        await using var shell = DpwaProcess.StartCommand(folder, [], "sh", "-ec", string.Concat(blocks));
        Assert.True(await shell.ExitCodeAsync() == 0, shell.ErrorText);
    }
}
