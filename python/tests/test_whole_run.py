"""A script sees the run, not its worker, and the summary claims only what it has checked.

test_oracle.py compares the usual cases.
"""

import contextlib
import itertools
import logging
import os
import pickle
import time
import tracemalloc
import unittest
from pathlib import Path

import markers
import torch
from teams import RATE, TIMEOUT, InFolder, Net, Settings, needs
from test_adapters import Warnings, cluster
from test_scripts import (
    NUMBERS,
    begin,
    heard,
    module_of,
    step,
    train_until_both_have_warned,
    trainer_of,
)
from torch import nn
from torch.utils.data import DataLoader, Dataset, IterableDataset, RandomSampler

import dpwa

pytestmark = markers.versions


class Stream(IterableDataset):
    """Counts the items that it decodes.

    Like a reader of a file, it can tell and restore its position.
    """

    def __init__(self):
        self.start = 0
        self.position = 0
        self.decoded = 0

    def __iter__(self):
        for self.position in range(self.start + 1, 961):  # noqa: B020
            self.decoded += 1
            yield {"number": self.position - 1}

    def state_dict(self):
        return {"position": self.position}

    def load_state_dict(self, state):
        self.start = state["position"]


class Unrepeatable(IterableDataset):
    def __iter__(self):
        return ({"number": int.from_bytes(os.urandom(2))} for _ in range(960))


@needs("datasets")
class Streams(InFolder):
    def test_a_resumed_run_continues_its_stream_without_decoding_it_again(self):
        self.team(2).run(train_on_stream, *[("stateful", 0.7)] * 2)
        before = self.samples().total()
        results = self.team(2).run(train_on_stream, *[("stateful", 2)] * 2)

        self.assert_read(epochs=1)
        self.assertEqual([0, 0], [summary.samples_unread for summary, _ in results])
        self.assertLess(self.samples().total() - before, 0.6 * 960)
        self.assertLess(max(decoded for _, decoded in results), 960 - 200)

    @markers.slow
    def test_streams_of_hugging_face_are_read_fully_by_unequal_workers(self):
        for kind in ("shuffled", "taken", "processes"):
            with self.subTest(kind):
                for file in self.folder.glob("samples*"):
                    file.unlink()
                (summary, _), _ = self.team(2).run(train_on_stream, (kind, 2), (kind, 2))
                self.assert_read(epochs=1)
                self.assertEqual((960, 0), (summary.samples_read, summary.samples_unread))

    def test_the_summary_claims_no_coverage_of_a_stream_that_does_not_repeat_itself(self):
        for summary, _ in self.team(2).run(train_on_stream, *[("unrepeatable", 2)] * 2):
            self.assertIsNone(summary.samples_unread)
            self.assertIn(
                "coverage is unknown, because the stream is not the same each time", str(summary)
            )


def train_on_stream(me, arguments):
    """Resumes, and trains until a progress. Returns the summary and the number of decoded items."""
    import datasets

    kind, until = arguments
    net, optimizer = begin(me, seconds_per_batch=0.005 * (1 + 2 * me.rank))
    files = datasets.Dataset.from_list(
        NUMBERS + NUMBERS[:40] * (kind == "taken")
    ).to_iterable_dataset(num_shards=4)
    data = {
        "stateful": Stream(),
        "unrepeatable": Unrepeatable(),
        "shuffled": files.shuffle(0, buffer_size=50),
        "taken": files.take(960),
        "processes": files,
    }[kind]
    processes = dict(num_workers=2, multiprocessing_context="fork") if kind == "processes" else {}
    if os.path.exists("saved.pt"):
        for part, state in zip((net, optimizer), torch.load("saved.pt")):
            part.load_state_dict(state)
    loader = dpwa.join(net, optimizer, DataLoader(data, 8, **processes), steps=60)
    for batch in loader:
        step(net, optimizer, batch)
        if loader.training.progress > until:
            if me.rank == 0:
                torch.save((net.state_dict(), optimizer.state_dict()), "saved.pt")
            return loader.training.close()
    return loader.finish().summary, getattr(data, "decoded", None)


class Positions(Dataset):
    def __init__(self, count):
        self.count = count

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        return index


@needs()
class OneWorker(InFolder):
    @contextlib.contextmanager
    def joined(self, loader, **options):
        """A worker whose peer never comes.

        Unlike a single worker, it lets the engine choose its samples.
        """
        net = nn.Linear(1, 1)
        self.optimizer = torch.optim.SGD(net.parameters(), RATE)
        with Warnings():
            loader = dpwa.join(
                net,
                self.optimizer,
                loader,
                name="w1",
                config_file=cluster(2, "timeout_ms: 200\n"),
                **options,
            )
            with contextlib.closing(loader.training):
                yield loader

    def first_batch(self, loader):
        """Returns the first batch, and the most bytes that Python had allocated until then."""
        with self.joined(DataLoader(range(8)), epochs=1) as joined:
            next(iter(joined))  # imports modules
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        tracemalloc.reset_peak()
        with self.joined(loader, epochs=2) as joined:
            return next(iter(joined)), tracemalloc.get_traced_memory()[1]

    def test_five_billion_samples_need_a_few_pages_and_do_not_wrap_around(self):
        for replacement in (False, True):
            data = Positions(5 * 10**9)
            batch, peak = self.first_batch(
                DataLoader(data, 256, sampler=RandomSampler(data, replacement))
            )
            self.assertEqual(256, len(set(batch.tolist())))
            self.assertGreater(batch.max(), 2**32)
            self.assertLess(peak, 4e6)

    def test_epochs_after_an_early_stop_need_no_memory_either(self):
        with self.joined(DataLoader(Positions(2**50), 4, shuffle=True), epochs=2) as loader:
            loader.stop()
            self.assertEqual(4, len(next(iter(loader))))

    def test_a_lazy_sampler_stays_lazy(self):
        class Backwards(Positions):
            def __iter__(self):
                return iter(range(self.count - 1, -1, -1))

        batch, peak = self.first_batch(DataLoader(Positions(10**10), 4, sampler=Backwards(10**10)))
        self.assertEqual([10**10 - 1 - offset for offset in range(4)], batch.tolist())
        self.assertLess(peak, 4e6)

    def read_all(self, stream, **options):
        """Returns the numbers of an epoch, and enters the loop again after a failed read."""
        numbers = []
        with self.joined(DataLoader(stream, 8, **options), epochs=1) as loader:
            while not loader.training.done:
                with contextlib.suppress(ConnectionError):
                    for batch in loader:
                        numbers += batch["number"].tolist()
                        self.optimizer.step()
        return set(numbers)

    def test_a_read_that_fails_is_not_the_end_of_a_stream(self):
        class Flaky(IterableDataset):
            def __iter__(self):
                for item in NUMBERS:
                    if item["number"] == 100 and failures:
                        raise failures.pop()
                    yield item

        failures = [ConnectionError()]
        self.assertEqual(set(range(960)), self.read_all(Flaky()))

    def test_a_peeked_stream_is_read_from_the_start_and_rewound(self):
        for peeked in (0, 3, 960):
            stream = Stream()
            list(itertools.islice(stream, peeked))
            self.assertEqual(set(range(960)), self.read_all(stream))
            self.assertEqual(NUMBERS, list(stream))

    def test_a_collate_function_may_modify_its_items_although_the_last_batch_repeats_some(self):
        class Short(IterableDataset):
            def __iter__(self):
                return ({"number": number} for number in range(21))

        numbers = self.read_all(
            Short(),
            collate_fn=lambda items: {
                "number": torch.tensor([item.pop("number") for item in items])
            },
        )
        self.assertEqual(set(range(21)), numbers)

    def test_a_resume_without_a_few_samples_keeps_the_epochs_that_are_done(self):
        with self.joined(DataLoader(range(800), 8, shuffle=True), epochs=3) as loader:
            for _ in itertools.chain(loader, loader, itertools.islice(loader, 5)):
                self.optimizer.step()
            saved = self.optimizer.state_dict()
        with self.joined(DataLoader(range(792), 8, shuffle=True), epochs=3) as loader:
            self.optimizer.load_state_dict(saved)
            self.assertEqual(2, loader.training.epoch)


@needs()
class Counts(unittest.TestCase):
    def test_the_examples_in_the_docstrings_of_counts_and_ranks_are_true(self):
        import doctest

        from dpwa._integrations import counters
        from dpwa._patches import ranks

        for module in (counters, ranks):
            results = doctest.testmod(module, verbose=False)
            self.assertEqual(0, results.failed)
            self.assertGreater(results.attempted, 0)

    def test_every_n_fires_once_for_the_multiples_that_a_step_has_passed(self):
        from dpwa._integrations.counters import moved

        counts = list(
            itertools.accumulate(
                [0.4, 2, 9.9, 10, 10.5, 11, 37, 37.5, 40],
                lambda count, clock: moved(count, clock, [10]),
                initial=0,
            )
        )
        self.assertEqual([0, 0, 1, 9, 10, 10, 11, 30, 37, 40], counts)
        self.assertEqual([10, 30, 40], [count for count in counts[1:] if count % 10 == 0])
        self.assertEqual({int}, set(map(type, pickle.loads(pickle.dumps(counts)))))
        self.assertTrue(all(0 <= count % n < n for count in counts for n in (1, 2, 10)))
        self.assertEqual(
            ([30], 8),
            ([count for count in counts if count == 25], sum(count != 25 for count in counts[1:])),
        )

    def test_short_periods_alternate_within_the_training_step_although_the_count_moves_by_two(self):
        from dpwa._integrations.counters import in_step, moved

        self.assertEqual(
            [1, 0, 1, 0], [in_step(moved(2 * own - 2, 2 * own), own) % 2 for own in range(1, 5)]
        )


@needs("transformers", "accelerate", "lightning")
class Frameworks(InFolder):
    def test_the_trainer_shows_one_process_and_the_epochs_the_loss_and_the_tokens_of_the_run(self):
        (world, lines, logs, total), (other, *_) = self.team(2).run(
            log_with_trainer, Settings(follows=3), Settings(seconds_per_batch=0.005)
        )

        self.assertEqual([(0, 1), (0, 1)], [world, other])
        self.assertLessEqual({"Num Epochs = 2", "Total optimization steps = 240"}, lines)
        # The loss of a worker is its rank, and rank 1 takes most of the steps.
        own = [len((self.folder / f"samples{rank}").read_text().splitlines()) for rank in range(2)]
        self.assertEqual((240, 8 * sum(own)), (logs[-1]["step"], logs[-1]["num_input_tokens_seen"]))
        self.assertAlmostEqual(own[1] / sum(own), total, delta=0.05)

    def test_a_single_worker_that_takes_the_steps_of_two_ranks_logs_the_mean_loss(self):
        self.assertEqual([([1, 1], 1)], self.team(1).run(log_constant_loss, 2))

    def test_a_model_that_alternates_by_the_trainers_step_alternates_on_each_worker(self):
        slow, fast = self.team(2).run(
            alternate_with_trainer, Settings(follows=3), Settings(seconds_per_batch=0.005)
        )

        self.assertGreaterEqual(len(slow) + len(fast), 240)
        for phases in (slow, fast):
            self.assertEqual([own_step % 2 for own_step in range(len(phases))], phases)

    def test_a_late_worker_of_lightning_starts_at_the_runs_epoch_with_the_layers_that_are_unfrozen_by_then(
        self,
    ):
        team = self.team(2)
        team.start(0, fit_with_backbone, [("meet", 250), ("meet", 251)])
        team.barrier.wait(TIMEOUT)
        team.start(1, fit_with_backbone, [])

        (first, weight), warnings = team.result(0)
        (late, same), _ = team.result(1)
        self.assertEqual(({0: False, 1: True, 2: True}, {2: True}, weight), (first, late, same))
        self.assertNotIn("No batch has come", warnings)

    def test_a_rate_that_is_set_within_the_optimizers_closure_stays_set(self):
        # A worker that starts late would copy its peer's rate together with the model.
        for steps, rate in self.team(2, settings="bootstrap: none\n").run(
            fit_and_set_rate, None, None
        ):
            self.assertAlmostEqual(RATE * 0.99**steps, rate)

    def test_rank_0_goes_first_although_it_arrives_last(self):
        self.assertEqual([True, True], self.team(2).run(prepare_data, None, None))


def log_constant_loss(me, ddp_ranks):
    """Trains with a loss of 1. Returns the logged losses, and the mean of the whole training."""

    class Constant(Net):
        def forward(self, number, labels=None):
            return {"loss": 0 * super().forward(number)["loss"] + 1}

    os.environ["DPWA_DDP_RANKS"] = str(ddp_ranks)
    net = Constant(me, Settings())
    trainer = trainer_of(me, net, max_steps=8, logging_steps=4, save_strategy="no")
    mean = trainer.train().training_loss
    return [log["loss"] for log in trainer.state.log_history if "loss" in log], mean


def alternate_with_trainer(me, settings):
    """Returns the value of ``global_step % 2`` in each forward pass."""

    class Alternating(Net):
        def forward(self, number, labels=None):
            phases.append(trainer.state.global_step % 2)
            return super().forward(number)

    phases = []
    trainer = trainer_of(me, Alternating(me, settings), max_steps=240, save_strategy="no")
    trainer.train()
    return phases


def log_with_trainer(me, settings):
    class Rank(Net):
        main_input_name = "number"

        def forward(self, number, labels=None):
            return {"loss": 0 * super().forward(number)["loss"] + me.rank}

    lines = set()
    handler = logging.Handler()
    handler.emit = lambda record: lines.add(record.getMessage().strip())
    logging.getLogger("transformers").addHandler(handler)
    trainer = trainer_of(
        me,
        Rank(me, settings),
        max_steps=-1,
        num_train_epochs=2,
        logging_steps=20,
        log_level="info",
        save_strategy="no",
        include_num_input_tokens_seen="all",
    )
    loss = trainer.train().training_loss
    return (
        (trainer.args.process_index, trainer.args.world_size),
        lines,
        trainer.state.log_history,
        loss,
    )


@heard
def fit_with_backbone(me, events):
    """Returns whether the backbone was trainable, for each epoch in which this worker has trained,
    and its last weight.
    """
    from lightning.pytorch.callbacks import BackboneFinetuning

    def training_step(self, batch):
        seen[int(self.current_epoch)] = self.backbone.weight.requires_grad
        return self.net(**batch)["loss"] + self.backbone.weight.square().sum()

    seen = {}
    module, trainer = module_of(me, enable_checkpointing=False, callbacks=[BackboneFinetuning(1)])
    module.net = Net(
        me, Settings(starts_alone=bool(events), events=events, seconds_per_batch=0.002)
    )
    module.backbone = nn.Linear(1, 1)
    type(module).training_step = training_step
    type(module).configure_optimizers = lambda self: torch.optim.SGD(self.net.parameters(), RATE)
    trainer.fit_loop.max_epochs = 3
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return seen, module.backbone.weight.item()


def fit_and_set_rate(me, _):
    def training_step(self, batch):
        trainer.optimizers[0].param_groups[0]["lr"] *= 0.99
        return self.net(**batch)["loss"]

    module, trainer = module_of(me, enable_checkpointing=False)
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    type(module).training_step = training_step
    type(module).configure_optimizers = lambda self: torch.optim.AdamW(self.parameters(), RATE)
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return module.net.batches, trainer.optimizers[0].param_groups[0]["lr"]


def prepare_data(me, _):
    dpwa.init()
    me.barrier.wait(TIMEOUT)
    # Without the rule, rank 1 would enter the block in this time.
    time.sleep(0.5 if me.rank == 0 else 0)
    with dpwa.main_process_first():
        if me.rank == 0:
            Path("vocabulary").touch()
        return Path("vocabulary").exists()


@needs()
class Rates(InFolder):
    def test_a_late_worker_gets_the_rate_and_the_state_of_a_plateau_schedule(self):
        team = self.team(2)
        team.start(0, train_to_plateau, [("meet", 400), ("meet", 401)])
        team.barrier.wait(TIMEOUT)
        team.start(1, train_to_plateau, [])

        self.assertEqual([(RATE, float("inf")), (RATE / 4, 1)], [team.result(0), team.result(1)])


def train_to_plateau(me, events):
    """Returns the rate and the best metric before this worker's first step."""
    net, optimizer = begin(me, starts_alone=bool(events), events=events)
    scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=0)
    loader = dpwa.join(net, optimizer, DataLoader(NUMBERS, 8), epochs=5, scheduler=scheduler)
    with loader.training as training:
        epoch = training.epoch
        first = (optimizer.param_groups[0]["lr"], scheduler.best)
        for _ in range(epoch, 5):
            for batch in loader:
                step(net, optimizer, batch)
            scheduler.step(1)
    return first


@needs()
class Checks(InFolder):
    def test_files_in_another_order_are_reported_and_the_summary_claims_no_coverage(self):
        for summary, warnings in self.team(2).run(train_with_difference, "order", "order"):
            self.assertIn("DividesOtherData", warnings)
            self.assertEqual(
                (None, "the workers' data differ"),
                (summary.samples_unread, summary.why_coverage_is_unknown),
            )

    def test_frozen_tensors_that_differ_get_a_warning(self):
        for _, warnings in self.team(2).run(train_with_difference, "frozen", "frozen"):
            self.assertIn("HasOtherFrozenTensors", warnings)

    def test_random_augmentation_is_not_reported_as_different_data(self):
        for summary, warnings in self.team(2).run(train_with_difference, "noise", "noise"):
            self.assertEqual((0, False), (summary.samples_unread, "DividesOtherData" in warnings))

    def test_a_loader_that_cannot_be_sharded_is_rejected_before_the_first_step(self):
        class Warm(DataLoader):
            def __init__(self, data):
                super().__init__(data)
                self.running = super().__iter__()

        class Bypassing(DataLoader):
            def __iter__(self):
                return iter(self.dataset)

        net = nn.Linear(1, 1)
        for loader, why in (
            (Warm(range(8)), "keeps an iterator"),
            (Bypassing(range(8)), "do not come from Dpwa's sampler"),
            ([1], "not a torch.utils.data.DataLoader"),
        ):
            with Warnings(), self.assertRaisesRegex(TypeError, why):
                batches = dpwa.join(
                    net,
                    torch.optim.SGD(net.parameters(), RATE),
                    loader,
                    epochs=1,
                    name="w1",
                    config_file=cluster(2, "timeout_ms: 200\n"),
                )
                with batches.training:
                    next(iter(batches))


@heard
def train_with_difference(me, kind):
    class Augmented(Positions):
        def __getitem__(self, index):
            return {"number": index, "labels": index + torch.rand(()) + os.urandom(1)[0]}

    net, optimizer = begin(me)
    net.projection = nn.Parameter(
        torch.full((4,), float(kind == "frozen" and me.rank)), requires_grad=False
    )
    if kind == "noise":
        data = Augmented(960)
    elif kind == "order" and me.rank:
        data = NUMBERS[::-1]
    else:
        data = NUMBERS
    loader = dpwa.join(
        net, optimizer, DataLoader(data, 8, shuffle=True), steps=60 if kind == "noise" else 10**9
    )
    with loader.training as training:
        batches = iter(loader)
        train_until_both_have_warned(me, training, lambda: step(net, optimizer, next(batches)))
    return training.summary
