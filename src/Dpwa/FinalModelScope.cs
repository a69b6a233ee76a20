namespace Dpwa;

/// <summary>Specifies which workers get the final model of a run with sparse gossip.</summary>
public enum FinalModelScope
{
    /// <summary>
    /// Only the saver, unless each worker has its own data set, the data are known to be non-IID, the run has no plan, or the model is a
    /// flat vector or has at most 64 KiB.
    /// </summary>
    Auto,

    /// <summary>Only the worker that saves. The others keep their own, nearly equal weights, so no model is sent.</summary>
    Saver,

    /// <summary>All workers. The others download the model while the saver saves it.</summary>
    All,
}
