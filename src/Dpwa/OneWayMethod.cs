namespace Dpwa;

/// <summary>The base class for gossip methods in which workers send messages without waiting for a response.</summary>
/// <remarks>
/// <para>
/// The engine divides the model into blocks of up to 4,096 values of one tensor. It passes each block to <see cref="Visit"/> in turn, and
/// each message of a peer to <see cref="Receive"/>. It also provides the connections, the pacing, the copies from and to a GPU, late joins
/// and the final merge. Set <see cref="DpwaOptions.CustomMethod"/> to use your method, in real training or in the simulator.
/// </para>
/// <para>
/// The calls come from several threads, but only one at a time, unless <see cref="IsThreadSafe"/> allows more. A message can be lost or
/// late, but arrives at most once and intact. An exception that a method throws is thrown again by the next <c>UpdateWait</c>.
/// </para>
/// </remarks>
public abstract class OneWayMethod
{
    /// <summary>
    /// The name that <c>dpwa status</c> shows. Workers average only if their names are equal. The default is the class's.
    /// </summary>
    public virtual string Name => GetType().Name;

    /// <summary>The number of steps in which each block should be visited once, at least 1. The default is 1.</summary>
    /// <remarks>The engine takes longer if visits would slow training down; see <see cref="WeightBlock.Steps"/>.</remarks>
    public virtual int VisitInterval => 1;

    /// <summary>
    /// Whether the method needs all workers to have nearly the same model. If so, a worker that is far behind, or has started from other
    /// weights, copies a peer's anchor instead of receiving its messages. Otherwise, only a worker that has not received any does,
    /// if it is far behind. <see cref="BootstrapSource.First"/> applies in both cases. The default is true.
    /// </summary>
    public virtual bool RequiresCommonModel => true;

    /// <summary>
    /// Whether <see cref="Visit"/> and <see cref="Receive"/> may run for different blocks at the same time, so that a large model can use
    /// several cores. The calls for one block, and <see cref="Reset"/>, never overlap with each other. The default is false.
    /// </summary>
    public virtual bool IsThreadSafe => false;

    /// <summary>
    /// Resets the method's own state. It is called before all other calls, and whenever the model has been replaced, such as by a load.
    /// </summary>
    /// <param name="blocks">The number of blocks.</param>
    public virtual void Reset(int blocks)
    {
    }

    /// <summary>Visits a block of this worker's model, to send messages about it.</summary>
    /// <remarks>
    /// The engine does not call this method while no peer is connected, or if the block has diverged, and never for a moving average.
    /// </remarks>
    /// <param name="block">The block. It is valid only during the call.</param>
    /// <param name="weights">Its live weights, which are finite and include all changes that have been queued.</param>
    public abstract void Visit(WeightBlock block, ReadOnlySpan<float> weights);

    /// <summary>Receives a peer's message about a block. Validate the whole message before you change anything.</summary>
    /// <param name="peer">The name of the worker that has sent the message.</param>
    /// <param name="block">The block. It is valid only during the call.</param>
    /// <param name="message">The message.</param>
    /// <returns>false if the message is malformed; otherwise, true.</returns>
    public abstract bool Receive(string peer, WeightBlock block, ReadOnlySpan<byte> message);
}
