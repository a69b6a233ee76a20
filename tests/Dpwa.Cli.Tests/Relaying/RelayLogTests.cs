using System.Text;
using Dpwa.Cli.Relaying;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Cli.Tests.Relaying;

public sealed class RelayLogTests : TokenTest
{
    [Fact]
    public async Task Lines_that_a_full_disk_has_lost_are_counted_once_it_has_room()
    {
        var written = new Lines<string>();
        bool isFull = true;
        using var output = new Output(line =>
        {
            if (isFull)
            {
                isFull = !line.EndsWith("second", StringComparison.Ordinal);
                throw new IOException("No space left on device");
            }

            written.Add(line);
        });
        using var log = new RelayLog(output);

        log.Say("first");
        log.Say("second");
        log.Say("third", run: "lora");

        await written.FirstAsync(line => line.EndsWith("lora: third", StringComparison.Ordinal));
        Assert.EndsWith("Lines lost: 2.", written.All[0]);
    }

    [Fact]
    public async Task Output_that_blocks_holds_up_nobody()
    {
        const int count = 5000;
        var written = new Lines<string>();
        using var isRead = new ManualResetEventSlim();
        using var output = new Output(line =>
        {
            isRead.Wait();
            written.Add(line);
        });
        using var log = new RelayLog(output);

        for (int i = 0; i < count; i++)
            log.Say($"line {i}");
        isRead.Set();

        await written.FirstAsync(line => line.Contains("Lines lost"));
    }

    [Theory]
    [Slow]
    [InlineData("exec \"$@\" > /dev/full 2>&1")]
    [InlineData("ulimit -f 0; exec \"$@\" > relay.log 2>&1")]
    public async Task A_relay_whose_output_fails_serves_and_stops_as_usual(string script)
    {
        string token = NewToken();

        // By default, the runtime maps its code through a file, which the limit would forbid.
        Dictionary<string, string> variables = new(Home("relay")) { ["DOTNET_EnableWriteXorExecute"] = "0" };
        await using var relay = DpwaProcess.StartCommand(
            Folder.Location, variables,
            "sh", "-c", script, "sh", "dotnet", DpwaProcess.PathOf("Dpwa.Cli.dll"), "relay", token, "--keep", "runs");
        Task<int> exit = relay.ExitCodeAsync();
        while ((await DpwaAsync("runs", token)).ExitCode != 0)
            Assert.False(exit.IsCompleted);

        await relay.SignalAsync("TERM");

        Assert.Equal(0, await exit);
    }

    private sealed class Output(Action<string> write) : TextWriter
    {
        public override Encoding Encoding => Encoding.UTF8;

        public override void WriteLine(string? value) => write(value!);
    }
}
