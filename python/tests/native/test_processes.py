"""The engine in its process: forks, signals, the working directory and the exit."""

import logging
import os
import signal
import socket
import subprocess
import sys
import threading
import warnings

import pytest
import torch
from torch import nn

from dpwa.adapters.pytorch import DpwaPyTorchAdapter
from tests.support.clusters import DEFAULT, cluster, free_ports
from tests.support.processes import run_python


def test_a_worker_runs_in_a_deleted_working_directory(tmp_path, monkeypatch):
    deleted = tmp_path / "deleted"
    deleted.mkdir()
    monkeypatch.chdir(deleted)
    deleted.rmdir()
    for arguments in (), ("w1", cluster(1, DEFAULT)):
        with DpwaPyTorchAdapter(nn.Linear(1, 1), *arguments) as worker:
            worker.step()
            assert worker.final_merge().merged == 0


def test_a_forked_child_gets_an_error_and_the_parent_continues():
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        child = os.fork()
        if child == 0:
            errors = []
            for use in (
                worker.update_send,
                worker.status,
                lambda: DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)),
            ):
                try:
                    use()
                except RuntimeError as error:
                    errors.append("forked" in str(error))
            os._exit(0 if errors == [True] * 3 else 1)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        worker.step(0)


def test_a_worker_can_be_created_again_while_a_forked_child_lives():
    config = cluster(1)
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config):
        child = os.fork()
        if child == 0:
            signal.pause()
    try:
        with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as worker:
            worker.step(0)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_a_forked_child_keeps_neither_the_port_nor_the_connections_of_a_killed_worker():
    code = """if True:
        import os, sys, numpy
        from dpwa.adapters.numpy import DpwaNumpyAdapter
        worker = DpwaNumpyAdapter(numpy.ones(2, numpy.float32), "w1", sys.argv[1])
        worker.update_send()
        sys.stdin.readline()
        if os.fork() == 0:
            print("forked", flush=True)
            sys.stdin.read()
            os._exit(0)
        os.wait()"""
    ports = free_ports(2)
    command = [
        sys.executable,
        "-c",
        code,
        cluster(settings=DEFAULT + "bootstrap: none\n", ports=ports),
    ]
    with (
        socket.create_server(("127.0.0.1", ports[1])) as peer,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
        ) as worker,
    ):
        peer.settimeout(60)
        with peer.accept()[0] as connection:
            worker.stdin.write(b"fork\n")
            worker.stdout.readline()
            worker.kill()
            worker.wait()
            socket.create_server(("127.0.0.1", ports[0])).close()
            connection.settimeout(60)
            while connection.recv(4096):
                pass


def test_a_logging_handler_may_use_the_worker():
    config = cluster(2)
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config) as worker:

        class Handler(logging.Handler):
            def emit(self, record):
                worker.status()

        handler = Handler()
        logging.getLogger("dpwa").addHandler(handler)
        try:
            worker.step(0)
            assert worker.final_merge(wait=0) == (0, ["w2"])
        finally:
            logging.getLogger("dpwa").removeHandler(handler)


def test_the_sampler_works_with_data_loader_processes():
    data = torch.utils.data.TensorDataset(torch.arange(20.0))
    with DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1)) as worker:
        batches = torch.utils.data.DataLoader(data, batch_size=4, shuffle=True, num_workers=2)
        for _ in range(2):
            seen = []
            for (batch,) in batches:
                seen += batch.tolist()
                worker.step(0)
            assert sorted(seen) == list(range(20))


def test_ctrl_c_ends_the_wait_for_a_host_name(exit_stack, caplog):
    records = []
    interrupt = logging.Handler()
    interrupt.emit = lambda record: (records.append(record), signal.raise_signal(signal.SIGINT))
    logger = logging.getLogger("dpwa")
    logger.addHandler(interrupt)
    exit_stack.callback(logger.removeHandler, interrupt)
    with caplog.at_level(logging.WARNING, "dpwa"), pytest.raises(KeyboardInterrupt):
        DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", cluster(1).replace("127.0.0.1", "nobody.invalid"))
    assert records[0].event_name == "WaitingForOwnName"


def test_ctrl_c_ends_a_wait():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        config = cluster(
            settings="timeout_ms: 3600000\n", ports=[*free_ports(1), silent.getsockname()[1]]
        )
        worker = DpwaPyTorchAdapter(nn.Linear(2, 2), "w1", config)
        connections = []

        def interrupt():
            connections.append(silent.accept()[0])
            os.kill(os.getpid(), signal.SIGINT)

        threading.Thread(target=interrupt).start()
        with pytest.raises(KeyboardInterrupt):
            worker.update_send()  # asks the peer for its model first
        connections[0].close()
        worker.close()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may make process namespaces")
def test_the_scripts_sigterm_handler_runs_in_a_containers_first_process():
    code = f"""if True:
        import os, signal, torch, dpwa.adapters.pytorch as p
        signal.signal(signal.SIGTERM, lambda *_: os._exit(7 if os.getpid() == 1 else 1))
        worker = p.DpwaPyTorchAdapter(torch.nn.Linear(2, 2), "w1", {cluster(1)!r})
        os.kill(1, signal.SIGTERM)
        while True:
            worker.step(0)
        """
    container = [
        "unshare",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        sys.executable,
        "-c",
        code,
    ]
    assert subprocess.run(container, check=False).returncode == 7


def test_a_program_that_does_not_close_its_worker_ends():
    code = f"import torch, dpwa.adapters.pytorch as p; w = p.DpwaPyTorchAdapter(torch.nn.Linear(2, 2), 'w1', {cluster(1)!r}); w.step(0)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_a_loss_that_requires_grad_causes_no_warning():
    net = nn.Linear(2, 2)
    with warnings.catch_warnings(), DpwaPyTorchAdapter(net, "w1", cluster(1)) as worker:
        warnings.simplefilter("error")
        worker.step(net(torch.ones(2)).sum())


@pytest.mark.skipif(sys.platform != "linux", reason="the engine uses this signal only on Linux")
def test_the_engine_survives_restored_signal_handlers_and_environment_changes():
    program = """
        import os, signal, numpy
        from dpwa.adapters.numpy import DpwaNumpyAdapter
        with DpwaNumpyAdapter(numpy.ones(4)) as worker:
            signal.signal(signal.SIGRTMIN, signal.getsignal(signal.SIGRTMIN))
            signal.raise_signal(signal.SIGRTMIN)
            for step in worker.steps(500):
                os.environ[f"VARIABLE_{step}"] = "1"
                worker.step()
            print(float(worker.status()["clock"]))"""
    assert run_python(program).splitlines()[-1] == "500.0"
