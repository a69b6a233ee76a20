using Dpwa.TorchSharp.Tests.Support;
using TorchSharp;

[assembly: AssemblyFixture(typeof(OneThread))]

namespace Dpwa.TorchSharp.Tests.Support;

/// <summary>
/// Lets torch compute on one thread. Its threads spin while they wait for each other, which takes minutes on a busy machine.
/// </summary>
public sealed class OneThread
{
    public OneThread() => torch.set_num_threads(1);
}
