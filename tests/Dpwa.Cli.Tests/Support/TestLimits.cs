namespace Dpwa.Cli.Tests.Support;

internal static class TestLimits
{
    public static void NeedsLinux() =>
        Assert.SkipUnless(OperatingSystem.IsLinux(), "It looks into /proc and sends signals, which only Linux has both.");
}
