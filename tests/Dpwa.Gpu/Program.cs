// A worker that qualifies a GPU for Dpwa.TorchSharp. tests/gpu/torchsharp.sh starts two of them, and prints their file report.md.
using Dpwa.Gpu;
using TorchSharp;

switch (args)
{
    case ["check", var type]:
        return Check.Run(Enum.Parse<torch.ScalarType>(type, ignoreCase: true)) ? 0 : 1;
    case ["cost"]:
        Cost.Run();
        return 0;
    default:
        Console.Error.WriteLine("Usage: dpwa run --workers 2 --no-stagger Dpwa.Gpu (check float32 | check bfloat16 | cost)");
        return 2;
}
