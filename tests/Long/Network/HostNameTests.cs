using Dpwa.Cli.Tests.Support;
using Dpwa.Tests.Shared;

namespace Dpwa.Long.Tests.Network;

/// <summary>Machines with unusual host names, addresses or libraries, and the system's own resolver.</summary>
public sealed class HostNameTests : IDisposable
{
    // Runs a command with its own /etc/hosts.
    private const string WithHosts = "mount --bind \"$1\" /etc/hosts && shift && exec \"$@\"";

    // Runs a command with an empty file in place of each OpenSSL library.
    private const string WithoutOpenSsl =
        "for library in $(ldconfig -p | sed -n 's/.*libssl.* => //p' | xargs -r -n 1 readlink -f | sort -u); do mount --bind /dev/null "
            + "$library || exit 77; done; exec \"$@\"";

    private static readonly string Dpwa = Path.Combine(AppContext.BaseDirectory, "Dpwa.Cli.dll");

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>Kubernetes pods get their names late, and Debian resolves a machine's own name to 127.0.1.1.</summary>
    [Fact]
    public async Task Workers_connect_although_their_names_resolve_late_and_locally_to_127_0_1_1()
    {
        await using Machines machines = await Machines.CreateAsync(2);
        _folder.Write("dpwa.yaml", "nodes:\n- {name: w1, host: trainer1, port: 23700}\n- {name: w2, host: trainer2, port: 23700}\n");
        (string? hosts1, string? hosts2) = (
            _folder.Write("hosts1", "127.0.0.1 localhost\n"), _folder.Write("hosts2", "127.0.0.1 localhost\n"));
        await using DpwaProcess one = machines.Start(
            "w1", _folder.Location, WithHosts, hosts1, "dotnet", Dpwa, "run", "--logs", "logs1", "--", "dotnet", DpwaProcess.Worker);
        await using DpwaProcess two = machines.Start(
            "w2",
            _folder.Location,
            WithHosts,
            hosts2,
            "dotnet",
            Dpwa,
            "run",
            "--names",
            "w2",
            "--logs",
            "logs2",
            "--",
            "dotnet",
            DpwaProcess.Worker);

        // w1 waits in 'dpwa run', and w2 in the worker.
        await Task.WhenAll(
            one.Error.FirstAsync(line => line.Contains("Cannot resolve the hosts trainer1 and trainer2.")),
            two.Output.FirstAsync(line => line.Contains("cannot resolve the host 'trainer2'")));
        File.AppendAllText(hosts1, $"127.0.1.1 trainer1\n{Machines.AddressOf("w2")} trainer2\n");
        File.AppendAllText(hosts2, $"127.0.1.1 trainer2\n{Machines.AddressOf("w1")} trainer1\n");

        await Task.WhenAll(
            one.Output.FirstAsync(line => line.Contains("Averaged w2")), two.Output.FirstAsync(line => line.Contains("Averaged w1")));
    }

    [Fact]
    public async Task A_worker_with_an_address_of_each_family_is_reached_at_both()
    {
        await using Machines machines = await Machines.CreateAsync(2);
        await machines.AddAddressAsync("w1", "fd08::1/64");
        await machines.AddAddressAsync("w2", "fd08::2/64");
        _folder.Write("dpwa.yaml", "nodes:\n- {name: w1, host: trainer1, port: 23700}\n- {name: w2, host: 'fd08::2', port: 23700}\n");
        (string? both, string? modern) = (
            _folder.Write("hosts1", $"{Machines.AddressOf("w1")} trainer1\nfd08::1 trainer1\n"),
            _folder.Write("hosts2", "fd08::1 trainer1\n"));
        await using DpwaProcess one = machines.Start(
            "w1", _folder.Location, WithHosts, both, "dotnet", Dpwa, "run", "--logs", "logs1", "--", "dotnet", DpwaProcess.Worker);
        await one.Output.FirstAsync(line =>
            line.EndsWith($"w1 is listening on {Machines.AddressOf("w1")}:23700 and [fd08::1]:23700.", StringComparison.Ordinal));
        await using DpwaProcess two = machines.Start(
            "w2", _folder.Location, WithHosts, modern, "dotnet", Dpwa, "run", "--logs", "logs2", "--", "dotnet", DpwaProcess.Worker);

        await two.Output.FirstAsync(line => line.Contains("Averaged w1"));
    }

    [Fact]
    public async Task Two_machines_with_Docker_do_not_both_start_the_worker_at_its_bridge()
    {
        await using Machines machines = await Machines.CreateAsync(2);
        _folder.Write(
            "dpwa.yaml",
            $"nodes:\n- {{name: w1, host: 172.17.0.1, port: 23700}}\n- {{name: w2, host: {Machines.AddressOf("w2")}, port: 23700}}\n");
        foreach (string? machine in new[] { "w1", "w2" })
        {
            await machines.AddAddressAsync(machine, "172.17.0.1/16", "docker0");
            await using DpwaProcess run = machines.Start(
                machine, _folder.Location, "exec \"$@\"", "dotnet", Dpwa, "run", "--", "touch", "started");

            Assert.Equal(2, await run.ExitCodeAsync());
            Assert.Contains("dpwa.yaml:2:3: 172.17.0.1 is the address of docker0", run.ErrorText);
        }

        Assert.False(File.Exists(_folder["started"]));
    }

    [Theory]
    [InlineData("tcp")]
    [InlineData("auto")]
    public async Task On_one_machine_a_worker_needs_no_OpenSSL(string transport)
    {
        await using Machines machines = await Machines.CreateAsync(1);
        _folder.Write(
            "dpwa.yaml",
            $"transport: {transport}\nnodes:\n- {{name: w1, host: 127.0.0.1, port: 23700}}\n- {{name: w2, host: 127.0.0.1, port: 23701}}\n"
        );

        await using DpwaProcess worker = machines.Start(
            "w1", _folder.Location, WithoutOpenSsl, "env", "DPWA_NAME=w1", "DPWA_CONFIG=dpwa.yaml", "dotnet", DpwaProcess.Worker, "20");

        int status = await worker.ExitCodeAsync();
        Assert.SkipWhen(status == 77, "OpenSSL cannot be hidden here.");
        Assert.True(status == 0, worker.ErrorText);
    }
}
