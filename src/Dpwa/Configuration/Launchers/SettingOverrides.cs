using System.Globalization;

namespace Dpwa.Configuration.Launchers;

/// <summary>The options of <c>dpwa run</c> that replace keys of the configuration. null leaves a key as it is.</summary>
/// <remarks>
/// The launcher writes them into the configuration that it gives to its workers. A program may load another file by its
/// name, however, and the command line must override that too. So the workers also get them in environment variables.
/// </remarks>
internal readonly record struct SettingOverrides(
    string? Method, double? MaxUpload, double? LrFactor = null, bool ContinuesAnyway = false, bool AcceptsOtherData = false)
{
    private const string MethodVariable = "DPWA_RUN_METHOD";
    private const string MaxUploadVariable = "DPWA_RUN_MAX_UPLOAD";
    private const string LrFactorVariable = "DPWA_RUN_LR_FACTOR";
    private const string ContinueAnywayVariable = "DPWA_RUN_CONTINUE_ANYWAY";
    private const string AcceptOtherDataVariable = "DPWA_RUN_ACCEPT_OTHER_DATA";

    /// <summary>Returns the options of the launcher that has started this process, if any.</summary>
    public static SettingOverrides Read(LaunchEnvironment here) => new(
        here.Text(MethodVariable),
        ReadNumber(here, MaxUploadVariable),
        ReadNumber(here, LrFactorVariable),
        ContinuesAnyway: here.Text(ContinueAnywayVariable) is "1",
        AcceptsOtherData: here.Text(AcceptOtherDataVariable) is "1");

    /// <summary>Adds the options to the environment of a worker.</summary>
    public void AddTo(IDictionary<string, string?> environment)
    {
        if (Method is not null)
            environment[MethodVariable] = Method;
        if (MaxUpload is { } maxUpload)
            environment[MaxUploadVariable] = maxUpload.ToString(CultureInfo.InvariantCulture);
        if (LrFactor is { } lrFactor)
            environment[LrFactorVariable] = lrFactor.ToString(CultureInfo.InvariantCulture);
        if (ContinuesAnyway)
            environment[ContinueAnywayVariable] = "1";
        if (AcceptsOtherData)
            environment[AcceptOtherDataVariable] = "1";
    }

    public DpwaOptions ApplyTo(DpwaOptions options)
    {
        if (Method is not null)
            options = options with { Method = Method };
        if (MaxUpload is not null)
            options = options with { MaxUpload = MaxUpload };
        if (LrFactor is not null)
            options = options with { LearningRateFactor = LrFactor };
        if (ContinuesAnyway)
            options = options with { Policies = options.Policies with { ExperimentCheck = false } };
        if (AcceptsOtherData)
            options = options with { Policies = options.Policies with { DataCheck = false } };
        return options;
    }

    private static double? ReadNumber(LaunchEnvironment here, string variable) =>
        double.TryParse(here.Text(variable), CultureInfo.InvariantCulture, out double number) ? number : null;
}
