namespace Dpwa.Tests.Faults.Judges;

/// <summary>The ids of the log messages that the judges look for.</summary>
internal static class LogIds
{
    public const int PeerFailed = 10, ClientRejected = 13, OneSidedSwap = 15, PeerRejected = 100, RunEndedShort = 136, MeanIsRounded = 143;

    /// <summary>A takeover is logged with one of these, depending on what it discards.</summary>
    public static readonly int[] Takeovers = [102, 103, 104, 106, 124, 131];
}
