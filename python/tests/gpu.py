"""Two workers that share a GPU, compared with the CPU. tests/gpu.sh runs it."""
import multiprocessing
import os
import resource
import statistics
import tempfile
import time

import torch
from test_adapters import PULL, cluster, free_ports
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter

DEVICE = os.environ["DEVICE"]
WIDTH, STEPS = (8192, 200) if DEVICE == "cuda" else (256, 50)


class Training:
    """A training that starts with the same weights and data on each device."""

    def __init__(self, worker, device, width):
        torch.manual_seed(1)
        self.net = nn.Sequential(nn.Linear(width, width), nn.BatchNorm1d(width), nn.ReLU(), nn.Linear(width, 2)).to(device)
        self.optimizer = torch.optim.Adam(self.net.parameters(), 0.001)
        self.test_points = torch.randn(64, width).to(device)
        torch.manual_seed(2 + worker)
        self.points = torch.randn(64, width).to(device)
        self.labels = (self.points.sum(1) > 0).long()

    def step(self):
        self.optimizer.zero_grad()
        loss = nn.functional.cross_entropy(self.net(self.points), self.labels)
        loss.backward()
        self.optimizer.step()
        return loss.item()

    def test(self):
        self.net.eval()
        with torch.no_grad():
            return self.net(self.test_points).cpu()


def losses(device):
    """Returns the losses of two workers. One fetches what the other has just published, so the result does not depend on time."""
    ports, trainings = free_ports(2), [Training(worker, device, 64) for worker in range(2)]
    fetches, publishes = (cluster(settings=PULL.replace("fetch_probability: 1", f"fetch_probability: {p}"), ports=ports) for p in (1, 0))
    with DpwaPyTorchAdapter(trainings[0].net, "w1", fetches) as w1, DpwaPyTorchAdapter(trainings[1].net, "w2", publishes) as w2:
        result = []
        for _ in range(20):
            w2.update_send()
            w1.update_send()
            result.append([training.step() for training in trainings])
            assert w1.update_wait(0).outcome == "averaged"
            w2.update_wait(0)
        return torch.tensor(result)


def train(worker, configuration, checkpoint):
    """One of two processes that train at the same time. Without a configuration, they exchange nothing."""
    training, exchanges, times, start = Training(worker, DEVICE, WIDTH), 0, [], time.monotonic()
    dpwa = DpwaPyTorchAdapter(training.net, f"w{worker + 1}", configuration) if configuration else None
    while len(times) < STEPS:
        begin = time.perf_counter()
        loss = training.step()
        exchanges += dpwa is not None and dpwa.step(loss).outcome == "averaged"
        if dpwa is None or exchanges > 0:
            times.append(time.perf_counter() - begin)
        assert time.monotonic() < start + 120, f"{exchanges} exchanges in two minutes"
    if dpwa:
        assert dpwa.final_merge(wait=60).merged == 1
        torch.save({"net": training.net.state_dict(), "optimizer": training.optimizer.state_dict(), "dpwa": dpwa.state_dict()}, checkpoint)
    device_memory = torch.cuda.max_memory_allocated() if DEVICE == "cuda" else 0
    host_memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024
    return exchanges, 1000 * statistics.median(times), device_memory, host_memory, training.test()


def main():
    here, cpu = losses(DEVICE), losses("cpu")
    torch.testing.assert_close(here, cpu, rtol=0.01, atol=0.001)
    print(f"loss of the two workers after {len(cpu)} steps: {here[-1].tolist()}, on the CPU {cpu[-1].tolist()}\n")

    print(f"| two workers, {WIDTH * WIDTH / 1e6:.1f} million parameters | exchanges | step | device memory | host memory |")
    print("|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as folder:
        checkpoint, device_memory = f"{folder}/w%d.pt", []
        for name, configuration in ("without exchanges", None), ("with exchanges", cluster(settings="")):
            with multiprocessing.get_context("spawn").Pool(2) as pool:
                results = pool.starmap(train, [(worker, configuration, checkpoint % worker) for worker in range(2)], chunksize=1)
            for exchanges, step, device, host, _ in results:
                print(f"| {name} | {exchanges} | {step:.1f} ms | {device / 1e6:.0f} MB | {host / 1e6:.0f} MB |")
            device_memory.append(max(device for _, _, device, _, _ in results))
        assert device_memory[1] <= 1.01 * device_memory[0], "exchanges take memory of the device"
        outputs = [output for *_, output in results]
        assert torch.equal(*outputs), "the workers end with different models"

        saved = torch.load(checkpoint % 0, map_location="cpu")
        training = Training(0, "cpu", WIDTH)
        training.net.load_state_dict(saved["net"])
        training.optimizer.load_state_dict(saved["optimizer"])
        with DpwaPyTorchAdapter(training.net, "w1", cluster(settings="")) as dpwa:
            dpwa.load_state_dict(saved["dpwa"])
            torch.testing.assert_close(training.test(), outputs[0], rtol=0.01, atol=0.01)
            training.net.train()
            dpwa.step(training.step())
    print("\nThe checkpoint continues on the CPU.")


if __name__ == "__main__":
    main()
