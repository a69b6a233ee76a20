namespace Dpwa.Benchmarks.Learning;

/// <summary>The names of Dpwa's methods in the results.</summary>
internal static class DpwaMethods
{
    public const string Default = "auto", Sparse = "sparse";

    /// <summary>
    /// The engine before sparse gossip: AD-PSGD with fragments, 4-bit differences and an outer optimizer. Its headers were not counted.
    /// It is gone, so its results can only be read.
    /// </summary>
    public const string Before = "Dpwa at 53229da8";

    /// <summary>The methods that can be trained.</summary>
    public static readonly string[] Names = [Default, Sparse, Trial.Gossip, "gosgd"];

    /// <summary>The default is measured only on slow links, where a run has a token, and so sparse gossip.</summary>
    public static DpwaOptions Options(string method) => GossipMethods.Options(method == Default ? Sparse : method);

    /// <summary>Throws if a training that the results lack is one of <see cref="Before"/>.</summary>
    public static void ThrowIfGone(string method, string training)
    {
        if (method == Before)
        {
            throw new InvalidOperationException(
                $"The results lack the line '{training}', which only the engine of that commit can train. Restore the file from git.");
        }
    }

    public static string Heading(string method) => method switch
    {
        Default => "Dpwa",
        Before => "Dpwa before",
        _ => method,
    };
}
