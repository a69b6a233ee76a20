using Dpwa.Monitoring;

namespace Dpwa.Hosting;

/// <summary>Ends a .NET program that has not caught an exception of Dpwa. The runtime would abort, which looks like a crash.</summary>
internal static class UncaughtErrors
{
    private static volatile bool s_reportsPlainly;
    private static volatile Exception? s_harmless;

    static UncaughtErrors() => AppDomain.CurrentDomain.UnhandledException += (_, unhandled) => ExitIfKnown(unhandled.ExceptionObject);

    /// <summary>From now on, a mistake of the user ends the process with its message and exit code 1.</summary>
    public static void ReportPlainly() => s_reportsPlainly = true;

    /// <summary>Lets an exception that is no failure end the process with exit code 0, so that no scheduler restarts it.</summary>
    public static void ExitQuietlyOn(DpwaException harmless) => s_harmless = harmless;

    private static void ExitIfKnown(object thrown)
    {
        if (s_harmless is { } harmless && thrown == harmless)
        {
            StandardError.Instance.RunEndedShort(harmless.Message);
            Environment.Exit(0);
        }

        if (!s_reportsPlainly || thrown is not Exception error || !IsRefusal(error))
            return;
        StandardError.Instance.ProgramFailed(error is DpwaException ? $"{error}" : error.Message);
        Environment.Exit(1);
    }

    /// <summary>Returns true for Dpwa's own exceptions, and for the standard ones with which it rejects a call.</summary>
    private static bool IsRefusal(Exception error)
    {
        bool isFromDpwa = error.Source is "Dpwa" or "Dpwa.TorchSharp";
        return error is DpwaException || (isFromDpwa && error is InvalidOperationException or ArgumentException);
    }
}
