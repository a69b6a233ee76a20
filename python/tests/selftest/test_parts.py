"""The quick tests of the self-test. Those in test_command.py run the whole command."""

from pathlib import Path

import pytest

from dpwa._selftest import job
from dpwa._selftest.environment import anonymize, create_environment
from dpwa._selftest.results import Result, find_problem


def result(accuracy, *from_peer):
    return Result(accuracy, list(from_peer), step_seconds=1, host_bytes=None, gpu_bytes=None)


class TestRules:
    def test_healthy_models_pass(self):
        assert find_problem(result(1), alone=None) is None
        assert find_problem(result(0.98, 0.95, 1), alone=result(1)) is None

    def test_a_good_final_model_does_not_hide_a_worker_without_updates(self):
        assert "w2 lacks its peer's updates" in find_problem(result(1, 1, 0.1), alone=result(1))

    def test_a_bad_final_model_fails(self):
        assert "final model is 60%" in find_problem(result(0.6, 1, 1), alone=result(1))
        assert "final model is 60%" in find_problem(result(0.6), alone=None)


class TestEnvironment:
    def test_the_programs_stay_on_the_gpus_that_the_user_has_chosen(self, monkeypatch):
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "5,3,1")
        chosen = [create_environment(Path(), gpus)["CUDA_VISIBLE_DEVICES"] for gpus in range(3)]
        assert chosen == ["5,3,1", "5", "5,3"]

    @pytest.mark.parametrize(
        ("log", "shown"),
        [
            (
                'File "/data/project/env/lib/site-packages/torch/nn/init.py", line 3',
                'File ".../torch/nn/init.py", line 3',
            ),
            (
                r'File "C:\Users\Ada Lovelace\env\site-packages\dpwa\loop.py"',
                r'File ".../dpwa\loop.py"',
            ),
            ("Cannot write to /home/ada", "Cannot write to .../<user>"),
            ("PATH=/project/bin:/secret/lib", "PATH=.../bin:.../lib"),
            ("w1 on node7, or node7.example.org", "w1 on <host>, or <host>"),
            ("--join dpwa1-a_B-3", "--join <token>"),
            ("adam, 3 MB/s, 1 / 2, docs/guides/gpus.md, https://pytorch.org/docs/", None),
        ],
    )
    def test_a_log_loses_private_names_and_keeps_the_rest(self, monkeypatch, log, shown):
        monkeypatch.setenv("HOME", "/home/ada")
        monkeypatch.setattr("socket.gethostname", lambda: "node7.example.org")
        assert anonymize(log) == (shown or log)


@pytest.fixture
def failure_of(monkeypatch, tmp_path):
    def failure_of(code, method=None):
        """Runs some code in place of a program."""
        monkeypatch.setenv("PYTHONPATH", str(tmp_path))
        (tmp_path / "sitecustomize.py").write_text(f"import os, signal\n{code}")
        with pytest.raises(job.Failure) as caught:
            job.Job(tmp_path / "job", "devices", method=method).run(Result, lambda steps: None)
        return caught.value

    return failure_of


class TestJobs:
    def test_a_failed_worker_ends_the_job_with_the_end_of_its_own_log(self, failure_of):
        code = "if os.environ['DPWA_RANK'] == '0': print('waiting'); signal.pause()\nfor line in range(50): print(line)\nos._exit(3)"
        failure = failure_of(code, method="sparse")
        assert str(failure) == "Worker w2 failed with exit code 3."
        assert failure.log.splitlines() == [str(line) for line in range(30, 50)]

    def test_a_killed_program_fails(self, failure_of):
        assert "signal 9" in str(failure_of("signal.raise_signal(signal.SIGKILL)"))

    def test_a_program_without_a_result_fails(self, failure_of):
        assert "without a result" in str(failure_of("os._exit(0)"))

    def test_a_hanging_program_fails(self, failure_of, monkeypatch):
        monkeypatch.setattr(job, "STALL_SECONDS", 0)
        assert "hangs" in str(failure_of("signal.pause()"))
