using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Run;

/// <summary>
/// Reserves the workers of a run until they end. Otherwise, two runs of one configuration could find its ports free, because
/// a worker is still starting or waits for a restart, and make each other's workers crash. A reservation is an abstract
/// socket of Linux: like a port, it is valid within one network namespace, and it goes when the process ends.
/// </summary>
internal sealed class WorkerClaims : IDisposable
{
    private readonly Dictionary<string, Socket> _sockets = new(StringComparer.Ordinal);

    /// <exception cref="LaunchException">Another run has reserved one of the workers.</exception>
    public WorkerClaims(LaunchPlan plan)
    {
        if (!OperatingSystem.IsLinux()) return;
        foreach (WorkerSpec worker in plan.Workers)
        {
            byte[] name = SHA256.HashData(Encoding.UTF8.GetBytes($"{plan.Config}\n{worker.Name}"));
            _sockets[worker.Name] = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
            try
            {
                _sockets[worker.Name].Bind(new UnixDomainSocketEndPoint($"\0dpwa-{Convert.ToHexString(name)}"));
            }
            catch (SocketException e) when (e.SocketErrorCode is SocketError.AddressAlreadyInUse)
            {
                Dispose();
                throw new LaunchException($"Worker '{worker.Name}' (defined in {plan.Config}) was already started by another run. "
                    + "Stop that run, or use --names to select different workers.");
            }
        }
    }

    /// <summary>Lets another run start this worker, because it has ended here.</summary>
    public void Release(string worker) => _sockets.GetValueOrDefault(worker)?.Dispose();

    public void Dispose()
    {
        foreach (Socket socket in _sockets.Values) socket.Dispose();
    }
}
