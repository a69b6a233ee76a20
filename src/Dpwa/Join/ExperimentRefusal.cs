using Dpwa.Membership;
using Dpwa.Monitoring;

namespace Dpwa.Join;

/// <summary>The reason for which a worker of another experiment is refused, with the ways out that fit the difference.</summary>
internal static class ExperimentRefusal
{
    /// <summary>The end of a message that has advised <c>--continue-anyway</c>, for users who cannot pass that.</summary>
    public static string WithoutLauncher => InFile("experiment_check");

    /// <summary>Returns the reason, which continues "This worker cannot join the run:".</summary>
    /// <param name="other">The peer or the run from which this worker differs.</param>
    /// <param name="differences">The differences.</param>
    /// <param name="training">The number of the training in its program, from 1.</param>
    /// <param name="options">This worker's options.</param>
    public static string Explain(string other, ExperimentDifferences differences, int training, DpwaOptions options)
    {
        List<string> sentences = [$"it differs from {other} in {differences.Describe()}"];
        if (differences.HasOtherSettings)
            sentences.Add("Use the same program and settings on every machine");
        if (differences.HasOtherBase(training))
        {
            sentences.Add("Load the same base model on every machine, and seed the random numbers before you create frozen layers. "
                + $"To give each worker its own, leave them out with {Wording.Current.Exclude}");
        }

        if (differences.HasOtherData && options.Policies.DataCheck)
        {
            sentences.Add("The workers divide one dataset, so each needs the same samples in the same order. Likely causes: "
                + $"{Wording.Current.CausesOfOtherData}. If each worker has its own data, {Wording.Current.OwnData}");
        }

        if (options.HasToken)
            sentences.Add(ExperimentCheck.StartAnew);
        bool isOnlyData = !differences.AreIncompatible(training, acceptsOtherData: true);
        string option = isOnlyData ? $"--accept-other-data{InFile("data_check")}" : $"--continue-anyway{WithoutLauncher}";
        sentences.Add($"If the difference is intended, add {option}");
        return string.Join(". ", sentences);
    }

    private static string InFile(string policy) =>
        StandardError.LauncherLogs is null ? $". Without 'dpwa run', set 'policies: {{{policy}: false}}' in dpwa.yaml" : "";
}
