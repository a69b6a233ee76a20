using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

set_num_threads(1);         // a model this small trains faster on one thread
random.manual_seed(1);      // every worker must start from the same weights

using var net = nn.Sequential(nn.Linear(200, 64), nn.ReLU(), nn.Linear(64, 2));
using var optimizer = optim.SGD(net.parameters(), learningRate: 0.1);

// A toy dataset: is the sum of 200 random numbers positive?
const int samples = 60000;
Tensor inputs = randn(samples, 200);
Tensor labels = inputs.sum(1).gt(0).to(int64);

// Connects to the other workers. If there are none, the program trains alone.
using var dpwa = new DpwaTorchAdapter(net, optimizer);

double lastLoss = 0;
foreach (int[] batch in dpwa.Batches(samples, batchSize: 4, steps: 3000))
{
    using var scope = NewDisposeScope();
    dpwa.UpdateSend(lastLoss);      // starts an exchange with a peer in the background

    Tensor indices = tensor(batch, int64);
    Tensor loss = nn.functional.cross_entropy(net.forward(inputs[indices]), labels[indices]);
    optimizer.zero_grad();
    loss.backward();
    optimizer.step();

    lastLoss = loss.item<float>();
    dpwa.UpdateWait(lastLoss);      // shares this step and applies finished exchanges
}

// Averages the models of all workers. One of the workers saves the result.
dpwa.FinalMerge().Save("model.dat", path => net.save(path));

Tensor predictions = net.forward(inputs).argmax(1);
float accuracy = predictions.eq(labels).to(float32).mean().item<float>();
Console.WriteLine($"accuracy: {accuracy:0.0 %}");
