using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

set_num_threads(1);         // one core for each worker
random.manual_seed(1);      // every worker must create the same dataset

using var net = nn.Sequential(nn.Linear(200, 512), nn.ReLU(), nn.Linear(512, 512), nn.ReLU(), nn.Linear(512, 2));
using var optimizer = optim.SGD(net.parameters(), learningRate: 0.1);

// A toy dataset: is the sum of 200 random numbers positive?
const int samples = 60000;
Tensor inputs = randn(samples, 200);
Tensor labels = inputs.sum(1).gt(0).to(int64);
using var loader = utils.data.DataLoader(utils.data.TensorDataset(inputs, labels), 256, shuffle: true);

// Connects to the other workers, which share the epochs. If there are none, the program trains alone.
int epochs = args.Length > 0 ? int.Parse(args[0]) : 20;
using var training = DpwaTraining.Join(net, optimizer, loader, epochs: epochs);
foreach (int epoch in training.Epochs)
{
    foreach (var batch in training.Loader)
    {
        using var scope = NewDisposeScope();
        Tensor loss = nn.functional.cross_entropy(net.forward(batch[0]), batch[1]);
        optimizer.zero_grad();
        loss.backward();
        training.Step(loss);    // optimizer.step(), and an exchange in the background
    }
}

// The models are now merged. One worker saves the result.
training.Finish().Save("model.dat", path => net.save(path));

Tensor predictions = net.forward(inputs).argmax(1);
float accuracy = predictions.eq(labels).to(float32).mean().item<float>();
Console.WriteLine($"accuracy: {accuracy:0.0 %}");
