using Dpwa.TorchSharp;
using TorchSharp;
using static TorchSharp.torch;

set_num_threads(1);                                             // small models are faster with one thread
random.manual_seed(1);                                          // every worker starts from the same weights
using var net = nn.Sequential(nn.Linear(200, 64), nn.ReLU(), nn.Linear(64, 2));
using var optimizer = optim.SGD(net.parameters(), 0.1);
Tensor points = randn(60000, 200), labels = points.sum(1).gt(0).to(int64);     // your data: is the sum of 200 numbers positive?

using var dpwa = new DpwaTorchAdapter(net, optimizer);          // joins the cluster; trains alone if there is none
double loss = 0;
foreach (int[] batch in dpwa.Batches(60000, 4, steps: 3000))    // this worker's batches, until all together are done
{
    using var scope = NewDisposeScope();
    dpwa.UpdateSend(loss);                                      // start an exchange in the background
    Tensor rows = tensor(batch, int64);
    Tensor error = nn.functional.cross_entropy(net.forward(points[rows]), labels[rows]);
    optimizer.zero_grad();
    error.backward();
    optimizer.step();
    loss = error.item<float>();
    dpwa.UpdateWait(loss);                                      // share progress with the peers
}
dpwa.FinalMerge().Save("model.dat", path => net.save(path));    // all end with the mean of their models, and one saves it
Console.WriteLine($"{net.forward(points).argmax(1).eq(labels).to(float32).mean().item<float>():0.0 %} of the points are right");
