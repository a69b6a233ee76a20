using Dpwa.Configuration;
using Dpwa.Monitoring;
using Microsoft.Extensions.Logging;

namespace Dpwa.Tensors.Selection;

/// <summary>The warnings that every adapter logs at its start.</summary>
internal static class SelectionWarnings
{
    /// <summary>Warns about tensors that the user may expect to be averaged but that are not.</summary>
    public static void WarnOf(this ILogger log, TensorSelection selection)
    {
        if (selection.TrainedAsCopies.Count > 0)
            log.OptimizerTrainsCopies(Words.List(selection.TrainedAsCopies, most: 5));
    }
}
