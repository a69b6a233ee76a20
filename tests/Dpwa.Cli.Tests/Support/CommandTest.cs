using Dpwa.Tests.Shared;

namespace Dpwa.Cli.Tests.Support;

/// <summary>Tests that run commands in a folder of their own, which is deleted afterwards.</summary>
public abstract class CommandTest : IDisposable
{
    private protected TemporaryFolder Folder { get; } = new();

    public void Dispose()
    {
        Folder.Dispose();
        GC.SuppressFinalize(this);
    }

    private protected Task<Command> DpwaAsync(params string[] arguments) => Command.RunAsync(Folder.Location, arguments);

    private protected DpwaProcess StartDpwa(params string[] arguments) => DpwaProcess.Start(Folder.Location, arguments);
}
