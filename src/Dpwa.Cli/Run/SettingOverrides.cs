namespace Dpwa.Cli.Run;

/// <summary>The options of <c>dpwa run</c> that replace keys of the configuration. null leaves a key as it is.</summary>
internal readonly record struct SettingOverrides(string? Method, double? MaxUpload, double? LrFactor = null)
{
    public DpwaOptions ApplyTo(DpwaOptions options) => options with
    {
        Method = Method ?? options.Method,
        MaxUpload = MaxUpload ?? options.MaxUpload,
        LearningRateFactor = LrFactor ?? options.LearningRateFactor,
    };
}
