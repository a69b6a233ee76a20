using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using Dpwa.Cli.Run.Processes;
using Dpwa.Cli.Tests.Support;

namespace Dpwa.Long.Tests.Network;

/// <summary>
/// Simulates one machine for each worker w1 … wN: a network namespace with its own address, connected by a switch (a
/// bridge in another namespace). Traffic goes through the kernel's real TCP and a link that can be cut. The host's own
/// network is not touched. Needs Linux, root and iproute2 (ip, tc); firewalls also need nftables (nft).
/// </summary>
internal sealed class Machines : IAsyncDisposable
{
    private const string Prefix = "dpwa-test-";

    // A MAC address that no machine has: the switch forwards such frames, and every machine drops them.
    private const string Nobody = "02:00:00:00:00:ff";

    private const string Gateway = "192.168.1.1", PrivateAddress = "192.168.1.2";

    private static readonly Lazy<Task> Sweeping = new(SweepAsync);
    private static int _made;
    private readonly string _mark = $"{Prefix}{Environment.ProcessId}-{Interlocked.Increment(ref _made)}-";
    private readonly HashSet<string> _namespaces = [];

    private Machines()
    {
    }

    public int Count => _namespaces.Count - 1;

    private string Switch => _mark + "switch";

    /// <summary>Creates the machines. Skips the test if this system does not allow it.</summary>
    public static async Task<Machines> CreateAsync(int count)
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "Network namespaces are Linux's.");
        var made = new Machines();
        try
        {
            await Sweeping.Value;
            await made.AddNamespaceAsync(made.Switch);
            await IpAsync($"-n {made.Switch} link add switch type bridge");
            await IpAsync($"-n {made.Switch} link set switch up");
            for (int n = 1; n <= count; n++) await made.AddAsync($"w{n}");
            return made;
        }
        catch (CommandException e)
        {
            await made.DisposeAsync();
            Assert.Skip(
                $"Workers cannot have networks of their own here: {e.Message}. This takes root (CAP_SYS_ADMIN and CAP_NET_ADMIN) and the "
                    + "commands of Debian's iproute2; `bash tests/network.sh` installs it and runs these tests."
            );
            throw;
        }
    }

    public string NamespaceOf(string machine) => _mark + machine;

    public static string AddressOf(string machine) => $"10.0.0.{NumberOf(machine)}";

    /// <summary>Adds a machine, or replaces a lost one with the same IP address and MAC address.</summary>
    public Task AddAsync(string machine) => ConnectAsync(machine, NamespaceOf(machine));

    /// <summary>
    /// Adds a machine behind a router that translates addresses, as at home. The router has the machine's usual address, and all such
    /// machines have the same private one. Skips the test if the kernel cannot do that.
    /// </summary>
    /// <param name="machine">The machine.</param>
    /// <param name="mapped">A port of the router that leads to a port of the machine; null if nobody can connect to the machine.</param>
    public async Task AddBehindRouterAsync(string machine, (int Outer, int Inner)? mapped = null)
    {
        (string name, string router) = (NamespaceOf(machine), NamespaceOf($"{machine}-router"));
        await ConnectAsync(machine, router);
        await AddNamespaceAsync(name);
        await IpAsync($"-n {router} link add lan type veth peer name eth0 netns {name}");
        await IpAsync($"-n {router} address add {Gateway}/24 dev lan");
        await IpAsync($"-n {router} link set lan up");
        await IpAsync($"-n {name} address add {PrivateAddress}/24 dev eth0");
        await IpAsync($"-n {name} link set lo up");
        await IpAsync($"-n {name} link set eth0 up");
        await IpAsync($"-n {name} route add default via {Gateway}");
        await RunAsync("ip", $"netns exec {router} sh -c \"echo 1 > /proc/sys/net/ipv4/ip_forward\"");
        await AddRuleAsync(router, "nat hook postrouting priority 100", "oifname eth0 masquerade");
        if (mapped is var (outer, inner))
            await AddRuleAsync(router, "nat hook prerouting priority 0", $"iifname eth0 tcp dport {outer} dnat {PrivateAddress}:{inner}");
    }

    /// <summary>Kills all processes of a machine.</summary>
    public Task KillAllAsync(string machine) => KillAllInAsync(NamespaceOf(machine));

    private async Task ConnectAsync(string machine, string name)
    {
        await AddNamespaceAsync(name);
        await IpAsync($"-n {name} link set lo up");
        string device = $"name eth0 address 02:00:00:00:00:{NumberOf(machine):x2} netns {name}";
        await IpAsync($"-n {Switch} link add {machine} type veth peer {device}");
        await IpAsync($"-n {Switch} link set {machine} master switch up");
        await IpAsync($"-n {name} address add {AddressOf(machine)}/24 dev eth0");
        await IpAsync($"-n {name} link set eth0 up");
    }

    /// <summary>
    /// Adds an address to a machine: to its network interface, or to a new bridge with the given name, as Docker does.
    /// </summary>
    public async Task AddAddressAsync(string machine, string address, string device = "eth0")
    {
        string name = NamespaceOf(machine);
        if (device != "eth0")
        {
            await IpAsync($"-n {name} link add {device} type bridge");
            await IpAsync($"-n {name} link set {device} up");
        }

        // nodad: otherwise, an IPv6 address is unusable for a second, while the kernel looks for duplicates.
        await IpAsync($"-n {name} address add {address} dev {device}{(address.Contains(':') ? " nodad" : "")}");
    }

    /// <summary>Starts a shell script on a machine. Nobody else sees what it mounts.</summary>
    public DpwaProcess Start(string machine, string folder, string script, params string[] arguments) =>
        DpwaProcess.StartCommand(folder, [], ["ip", "netns", "exec", NamespaceOf(machine), "sh", "-c", script, "sh", .. arguments]);

    /// <summary>Unplugs a machine: no data reaches it or leaves it, and no connection reports an error.</summary>
    public Task CutAsync(string machine) => IpAsync($"-n {Switch} link set {machine} down");

    public Task HealAsync(string machine) => IpAsync($"-n {Switch} link set {machine} up");

    /// <summary>Drops everything that one machine sends to another. The opposite direction works.</summary>
    public Task CutOneWayAsync(string from, string to) =>
        IpAsync($"-n {NamespaceOf(from)} neighbour replace {AddressOf(to)} lladdr {Nobody} dev eth0 nud permanent");

    public Task HealOneWayAsync(string from, string to) =>
        IpAsync($"-n {NamespaceOf(from)} neighbour delete {AddressOf(to)} dev eth0");

    /// <summary>
    /// Adds a firewall to a machine that blocks only connections from another machine to this port. It either drops
    /// them, or refuses them as if nothing listened there. Skips the test if firewalls are unavailable.
    /// </summary>
    public Task ProtectAsync(string machine, int port, string from, bool drops) =>
        BlockAsync(machine, $"ip saddr {AddressOf(from)} tcp dport {port}", drops);

    /// <summary>Adds a firewall to a machine that blocks all new connections to it. The machine itself can connect to others.</summary>
    public Task HideAsync(string machine, bool drops) => BlockAsync(machine, "tcp flags & (syn | ack) == syn", drops);

    private Task BlockAsync(string machine, string packets, bool drops) =>
        AddRuleAsync(NamespaceOf(machine), "filter hook input priority 0", $"{packets} {(drops ? "drop" : "reject with tcp reset")}");

    private static async Task AddRuleAsync(string name, string type, string rule)
    {
        string chain = $"ip dpwa at_{type.Split(' ')[2]}";
        try
        {
            await IpAsync($"netns exec {name} nft add table ip dpwa; add chain {chain} {{ type {type}; }}; add rule {chain} {rule}");
        }
        catch (CommandException e)
        {
            Assert.Skip(
                $"A machine cannot have a firewall or a router here: {e.Message}. This takes Debian's nftables; "
                    + "`bash tests/network.sh` installs it and runs these tests."
            );
        }
    }

    /// <summary>
    /// Limits the rate at which a machine sends, for example to <c>80mbit</c>. Skips the test if the kernel has no
    /// token bucket filter. The queue is short: packets that it drops when it is full are sent again after some
    /// hundredths of a second, during which nothing else arrives.
    /// </summary>
    public async Task SlowDownAsync(string machine, string rate)
    {
        try
        {
            await RunAsync("tc", $"-n {NamespaceOf(machine)} qdisc replace dev eth0 root tbf rate {rate} burst 16kb latency 50ms");
        }
        catch (CommandException e)
        {
            Assert.Skip($"This kernel cannot limit a link (module sch_tbf): {e.Message}");
        }
    }

    public Task SpeedUpAsync(string machine) => RunAsync("tc", $"-n {NamespaceOf(machine)} qdisc delete dev eth0 root");

    /// <summary>Removes a machine and all its processes, without any notice to the others.</summary>
    public async Task LoseAsync(string machine)
    {
        await CutAsync(machine);
        await RemoveAsync(NamespaceOf(machine));
        _namespaces.Remove(NamespaceOf(machine));

        // The kernel removes a namespace asynchronously, and the old link would conflict with that of the next machine.
        await IpAsync($"-n {Switch} link delete {machine}");
    }

    public async ValueTask DisposeAsync()
    {
        foreach (string name in _namespaces) await RemoveAsync(name);
    }

    private static int NumberOf(string machine) => int.Parse(machine.AsSpan(1), CultureInfo.InvariantCulture);

    private async Task AddNamespaceAsync(string name)
    {
        await IpAsync($"netns add {name}");
        _namespaces.Add(name);
    }

    private static async Task RemoveAsync(string name)
    {
        await KillAllInAsync(name);
        await IpAsync($"netns delete {name}");
    }

    private static async Task KillAllInAsync(string name)
    {
        // All stand still first. Otherwise, a worker could notice the death of its launcher, and say goodbye.
        string[] processes = (await IpAsync($"netns pids {name}")).Split('\n', StringSplitOptions.RemoveEmptyEntries);
        using (var stop = Process.Start("sh", ["-c", $"kill -STOP {string.Join(' ', processes)} 2> /dev/null"]))
            await stop.WaitForExitAsync();
        foreach (string process in processes)
        {
            try
            {
                using var left = Process.GetProcessById(int.Parse(process, CultureInfo.InvariantCulture));
                left.Kill();
                await left.WaitForExitAsync();
            }
            catch (Exception e) when (e is ArgumentException or InvalidOperationException or Win32Exception)
            {
                // The process has already exited.
            }
        }
    }

    /// <summary>Removes the namespaces of test processes that were killed.</summary>
    private static async Task SweepAsync()
    {
        foreach (string line in (await IpAsync("netns list")).Split('\n'))
        {
            string name = line.Split(' ')[0];
            if (name.StartsWith(Prefix, StringComparison.Ordinal)
                && int.TryParse(name[Prefix.Length..].Split('-')[0], out int owner)
                && ProcessIdentity.Of(owner) is null)
                await RemoveAsync(name);
        }
    }

    private static Task<string> IpAsync(string arguments) => RunAsync("ip", arguments);

    private static async Task<string> RunAsync(string program, string arguments)
    {
        string what = $"{program} {arguments}";
        try
        {
            using Process process = Process.Start(
                new ProcessStartInfo(program, arguments)
                {
                    UseShellExecute = false,
                    RedirectStandardOutput = true,
                    RedirectStandardError = true,
                }
            )!;
            (Task<string>? output, Task<string>? error) = (process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync());

            // Ignores the test's cancellation: commands must complete and the cleanup must happen, whatever becomes of
            // the test.
            await process.WaitForExitAsync();
            return process.ExitCode == 0 ? await output : throw new CommandException($"'{what}' printed '{(await error).Trim()}'");
        }
        catch (Win32Exception e)
        {
            throw new CommandException($"'{what}' cannot be run: {e.Message}");
        }
    }

    private sealed class CommandException(string message) : Exception(message);
}
