using System.Text.RegularExpressions;
using Dpwa.Transport.Security;

namespace Dpwa.Tests.Support;

/// <summary>Regular expressions that recognize an authentication failure by its fault and its side, whatever its wording.</summary>
internal static class IdentityPatterns
{
    /// <summary>Matches the failure of the side that found the fault. In the detail, * stands for any text.</summary>
    public static string Found(IdentityFault fault, string detail = "")
    {
        Failure failure = IdentityFailures.Detected("*", fault, detail);
        Assert.Contains(detail, failure.Text, StringComparison.Ordinal);
        return PatternOf(failure);
    }

    /// <summary>Matches the failure of the side that was rejected.</summary>
    public static string Told(IdentityFault fault) => PatternOf(IdentityFailures.Told("*", fault));

    private static string PatternOf(Failure failure) => Regex.Escape(failure.Text).Replace(@"\*", ".*", StringComparison.Ordinal);
}
