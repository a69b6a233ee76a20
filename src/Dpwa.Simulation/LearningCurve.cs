namespace Dpwa.Simulation;

/// <summary>A measurement of all running workers in a <see cref="MethodComparison"/>.</summary>
/// <param name="Time">The virtual time.</param>
/// <param name="Steps">The steps that all workers together have taken.</param>
/// <param name="Loss">The mean loss of the steps since the previous point; NaN if there were none.</param>
/// <param name="Evaluation">The mean of the workers' <see cref="VirtualTrainer.Evaluate"/>; NaN without that function.</param>
/// <param name="ConsensusDistance">The root mean square of the models' Euclidean distances from their average.</param>
/// <param name="BytesSent">The bytes that all workers together have sent.</param>
public readonly record struct CurvePoint(
    TimeSpan Time, long Steps, double Loss, double Evaluation, double ConsensusDistance, long BytesSent);

/// <summary>The result of one method in a <see cref="MethodComparison"/>.</summary>
public sealed class LearningCurve
{
    internal LearningCurve(string method, IReadOnlyList<CurvePoint> points, CurvePoint merged)
    {
        Method = method;
        Points = points;
        Merged = merged;
    }

    /// <summary>The name of the method.</summary>
    public string Method { get; }

    /// <summary>The measurements from the start to the end of the training. All curves of a comparison have the same times.</summary>
    public IReadOnlyList<CurvePoint> Points { get; }

    /// <summary>The measurement after the final merge, whose model a real run would save.</summary>
    public CurvePoint Merged { get; }

    /// <summary>
    /// Returns curves as CSV. The time is in seconds, and the last row of each method, after the merge, has 1 in "merged".
    /// </summary>
    public static string ToCsv(IEnumerable<LearningCurve> curves) => string.Concat(curves
        .SelectMany(curve => curve.Points.Select(point => Row(curve.Method, point, 0)).Append(Row(curve.Method, curve.Merged, 1)))
        .Prepend("method,time,steps,loss,evaluation,consensus_distance,bytes_sent,merged\n"));

    /// <summary>Returns a line with the method's result.</summary>
    public override string ToString()
    {
        string result = double.IsNaN(Merged.Evaluation)
            ? FormattableString.Invariant($"loss {Points[^1].Loss:G4}")
            : FormattableString.Invariant($"final evaluation {Merged.Evaluation:G4}");
        return FormattableString.Invariant(
            $"{Method}: {result} after {Points[^1].Steps:N0} steps, {Points[^1].BytesSent / 1e6:N1} MB sent");
    }

    private static string Row(string method, CurvePoint point, int merged)
    {
        (TimeSpan time, long steps, double loss, double evaluation, double distance, long bytes) = point;
        string name = method.Replace("\"", "\"\"", StringComparison.Ordinal);
        return FormattableString.Invariant($"\"{name}\",{time.TotalSeconds},{steps},{loss},{evaluation},{distance},{bytes},{merged}\n");
    }
}
