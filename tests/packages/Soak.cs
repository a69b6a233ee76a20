// A worker for tests/packages.sh: it trains and evaluates an attention layer for the given number of seconds. Like many programs, it
// passes numbers to long native calls, and evaluates without a dispose scope. It never calls the garbage collector.
using System.Diagnostics;
using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

const int Context = 512, Width = 16;

set_num_threads(1);
random.manual_seed(1);
using var net = nn.Linear(Width, 3 * Width);
using var optimizer = optim.AdamW(net.parameters());
Tensor inputs = randn(256, Context, Width), future = ones(Context, Context).triu(1).to(ScalarType.Bool);
using var loader = utils.data.DataLoader(utils.data.TensorDataset(inputs), 8, shuffle: true);

// The runtime optimizes a method only after some dozen calls, which a deep model makes in its first steps.
for (int call = 0; call < 300; call++, Thread.Sleep(5))
    Loss(inputs[..1, ..2]);

using var training = DpwaTraining.Join(net, optimizer, loader, steps: 1_000_000);
var time = Stopwatch.StartNew();
int evaluations = 0;
foreach (int epoch in training.Epochs)
{
    foreach (var batch in training.Loader)
    {
        using var scope = NewDisposeScope();
        Tensor loss = Loss(batch[0]);
        optimizer.zero_grad();
        loss.backward();
        training.Step(loss);
    }

    using (no_grad())
        evaluations += inputs.split(8).Count(batch => double.IsFinite(Loss(batch).ToDouble()));
    if (time.Elapsed.TotalSeconds > int.Parse(args[0]))
        training.Stop("the time is up");
}

training.Finish().Save("model.dat", path => net.save(path));
Console.WriteLine($"{training.StepsTaken} steps, {evaluations} evaluated batches, {GC.CollectionCount(0)} collections");

Tensor Loss(Tensor x)
{
    int length = (int)x.shape[1];
    Tensor[] parts = net.forward(x).chunk(3, dim: -1);
    using Tensor scores = (parts[0] / Math.Sqrt(Width)).matmul(parts[1].mT);
    using Tensor masked = scores.masked_fill(future[..length, ..length], float.NegativeInfinity), weights = masked.softmax(-1);
    return (weights.matmul(parts[2]) - x).pow(2).mean();
}
