namespace Dpwa.Fuzz.Targets.Sessions;

/// <summary>The configuration of the worker and the behavior of its peer, from the first bytes of an input.</summary>
internal readonly struct SessionSettings(byte first, byte second)
{
    /// <summary>The number of bytes before what the peer says.</summary>
    public const int Bytes = 2;

    /// <summary>The bits of the first byte: the numbers in messages fit, the peer asks, the worker joins late and merges.</summary>
    public const byte Fits = 0x10, Asks = 0x20, HasEnds = 0x40;

    private static readonly string[] Methods = ["dpwa", "ad-psgd", "auto", "sparse"];

    public bool Has(byte bit) => (first & bit) != 0;

    /// <summary>Whether the peer closes a connection when it has nothing more to say; otherwise, it is silent.</summary>
    public bool Closes => (first & 0x80) != 0;

    /// <summary>The most bytes that are under way on a connection.</summary>
    public int Window => (second & 127) == 0 ? int.MaxValue : second & 127;

    public DpwaOptions Options => new()
    {
        Workers = [new(Session.Name, "virtual", 1), new(Session.Peer, "virtual", 2)],
        Method = Methods[first & 3],
        FetchProbability = 1,
        Interpolation = (second & 128) != 0 ? "loss" : "clock",
        Timeout = TimeSpan.FromSeconds(10),
        ExchangeDeadline = TimeSpan.FromSeconds(30),
    };
}
