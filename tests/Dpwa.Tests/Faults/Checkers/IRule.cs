namespace Dpwa.Tests.Faults.Checkers;

/// <summary>
/// The equations of a one-way method. A rule judges the anchor and the messages after each call of the method, and tells the
/// <see cref="ExpectedWeights"/> how the call must change the live model.
/// </summary>
internal interface IRule
{
    void Reset(int blocks);

    void Visited(BlockCall call, double[] weights, double[] after);

    /// <summary>Judges a message that was not rejected.</summary>
    void Received(BlockCall call, byte[] message, double[] after);
}

/// <summary>A call of a one-way method.</summary>
/// <param name="Block">Its block.</param>
/// <param name="First">The index of the block's first element in the model.</param>
/// <param name="Before">The block's anchor before the call.</param>
/// <param name="Sent">The messages that the call has sent.</param>
internal sealed record BlockCall(WeightBlock Block, int First, double[] Before, IReadOnlyList<byte[]> Sent);
