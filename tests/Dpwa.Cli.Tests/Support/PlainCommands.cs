using System.Runtime.CompilerServices;
using Dpwa.Cli.Run.Workers;

namespace Dpwa.Cli.Tests.Support;

/// <summary>Most tests of the launcher start shell commands, which never join a run. The tests of that check turn it on again.</summary>
internal static class PlainCommands
{
    [ModuleInitializer]
    internal static void Allow() => Environment.SetEnvironmentVariable(WorkerGroup.RequireJoinVariable, "0");
}
