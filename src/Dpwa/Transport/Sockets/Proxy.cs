using System.Net;
using System.Net.Sockets;
using System.Text;
using Dpwa.Configuration;

namespace Dpwa.Transport.Sockets;

/// <summary>
/// A proxy from <c>HTTPS_PROXY</c> or <c>ALL_PROXY</c>, which opens a tunnel with HTTP's CONNECT (RFC 9110, 9.3.6) or SOCKS 5 (RFC 1928).
/// </summary>
/// <remarks>.NET has both only inside <c>HttpClient</c>, which does not give up its socket.</remarks>
internal sealed class Proxy(string variable, Uri url)
{
    /// <summary>The number of bytes after which an HTTP response is no longer read.</summary>
    private const int MaxResponseBytes = 8 * 1024;

    /// <summary>The port for a URL that has none, and whose scheme has no default in .NET.</summary>
    private const int SocksPort = 1080;

    private const byte SocksVersion = 5;

    // The authentication methods of SOCKS.
    private const byte NoAuthentication = 0;
    private const byte Password = 2;

    // The SOCKS command that opens a TCP connection.
    private const byte ConnectCommand = 1;

    // The address types of SOCKS.
    private const byte IPv4 = 1;
    private const byte Name = 3;
    private const byte IPv6 = 4;

    public WorkerAddress Address => new("", url.IdnHost, url.Port > 0 ? url.Port : SocksPort);

    private string[] Credentials => [.. url.UserInfo.Split(':', 2).Append("").Take(2).Select(Uri.UnescapeDataString)];

    /// <summary>Returns the proxy for an address; null for none. As with curl, a variable in lower case takes precedence.</summary>
    /// <param name="target">The address.</param>
    /// <param name="environment">Returns the value of an environment variable.</param>
    public static Proxy? For(WorkerAddress target, Func<string, string?> environment)
    {
        string? variable = Find("https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY");
        if (variable is null || HostAndPort.IsLoopback(target.Host))
            return null;
        if (Find("no_proxy", "NO_PROXY") is { } exceptions)
        {
            string[] patterns = environment(exceptions)!.Split([',', ' '], StringSplitOptions.RemoveEmptyEntries);
            if (patterns.Any(pattern => Matches(pattern, target)))
                return null;
        }

        string text = environment(variable)!.Trim();
        if (!text.Contains("://", StringComparison.Ordinal))
            text = $"http://{text}";
        return Uri.TryCreate(text, UriKind.Absolute, out Uri? url) ? new(variable, url) : null;

        string? Find(params string[] names) => Array.Find(names, name => !string.IsNullOrWhiteSpace(environment(name)));
    }

    /// <summary>Turns a connection to the proxy into a tunnel, blocking the thread. The proxy resolves the name of the target.</summary>
    /// <exception cref="IOException">The proxy refuses, or has closed the connection.</exception>
    public void Open(Socket socket, WorkerAddress target)
    {
        using var stream = new NetworkStream(socket, ownsSocket: false);
        if (url.Scheme is "http")
            OpenHttp(stream, target);
        else if (url.Scheme is "socks5" or "socks5h")
            OpenSocks(stream, target);
        else
            throw new IOException($"Dpwa supports proxies with http://, socks5:// and socks5h://, but not with {url.Scheme}://");
    }

    /// <summary>Returns a description without the password.</summary>
    public override string ToString() => $"the proxy {Address} ({variable})";

    /// <summary>Matches <c>*</c>, a network such as <c>10.0.0.0/8</c>, an address with or without a port, or a domain.</summary>
    private static bool Matches(string pattern, WorkerAddress target)
    {
        if (IPNetwork.TryParse(pattern, out IPNetwork network))
            return IPAddress.TryParse(target.Host, out IPAddress? address) && network.Contains(address);
        string suffix = $".{pattern.TrimStart('*').TrimStart('.')}";
        return pattern is "*" || new[] { target.Host, target.Address }.Any(text =>
            $".{text}".EndsWith(suffix, StringComparison.OrdinalIgnoreCase));
    }

    private static byte[] Read(Stream stream, int count)
    {
        byte[] bytes = new byte[count];
        int received = stream.ReadAtLeast(bytes, count, throwOnEndOfStream: false);
        if (received < count)
            throw new IOException("it closed the connection");
        return bytes;
    }

    private static byte[] WithLengthPrefix(string text) => [(byte)Encoding.UTF8.GetByteCount(text), .. Encoding.UTF8.GetBytes(text)];

    private void OpenHttp(Stream stream, WorkerAddress target)
    {
        string authorization = url.UserInfo is "" ? ""
            : $"Proxy-Authorization: Basic {Convert.ToBase64String(Encoding.UTF8.GetBytes(string.Join(':', Credentials)))}\r\n";
        stream.Write(Encoding.UTF8.GetBytes($"CONNECT {target.Address} HTTP/1.1\r\nHost: {target.Address}\r\n{authorization}\r\n"));

        // Byte by byte, because whatever follows the response belongs to the tunnel.
        var response = new StringBuilder();
        while (response is not [.., '\r', '\n', '\r', '\n'] && response.Length < MaxResponseBytes)
            response.Append((char)Read(stream, 1)[0]);
        string status = response.ToString().Split('\r')[0];
        if (status.Split(' ') is not [_, ['2', _, _], ..])
            throw new IOException($"it answered '{UntrustedText.Printable(status)}'");
    }

    private static byte[] EncodeSocksHost(string host)
    {
        if (!IPAddress.TryParse(host, out IPAddress? address))
            return [Name, .. WithLengthPrefix(host)];
        byte type = address.AddressFamily == AddressFamily.InterNetwork ? IPv4 : IPv6;
        return [type, .. address.GetAddressBytes()];
    }

    private bool TryAuthenticateSocks(Stream stream)
    {
        stream.Write(url.UserInfo is "" ? [SocksVersion, 1, NoAuthentication] : [SocksVersion, 2, NoAuthentication, Password]);
        byte[] choice = Read(stream, 2);
        if (choice is [SocksVersion, NoAuthentication])
            return true;
        if (choice is not [SocksVersion, Password])
            return false;

        // This is version 1 of the login with a user name and a password (RFC 1929).
        stream.Write([1, .. Credentials.SelectMany(WithLengthPrefix)]);
        byte status = Read(stream, 2)[1];
        return status == 0;
    }

    private void OpenSocks(Stream stream, WorkerAddress target)
    {
        if (!TryAuthenticateSocks(stream))
            throw new IOException("it did not accept the user name and password");

        stream.Write([SocksVersion, ConnectCommand, 0, .. EncodeSocksHost(target.Host), (byte)(target.Port >> 8), (byte)target.Port]);
        byte[] reply = Read(stream, 4);
        if (reply[1] != 0)
            throw new IOException($"it answered with the SOCKS error {reply[1]}");

        // The reply ends with the address and the port of the proxy's own connection. Skip them, because the tunnel follows.
        byte addressType = reply[3];
        int addressLength = addressType switch
        {
            IPv4 => 4,
            IPv6 => 16,
            _ => Read(stream, count: 1)[0],
        };
        Read(stream, addressLength + sizeof(ushort));
    }
}
