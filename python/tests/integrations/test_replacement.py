"""A replacement is a resume: whatever its source, the user gets what an undisturbed run gives."""

import pytest

from tests.support.programs import replaced
from tests.support.programs.replaced import BEST, EVERY, LOST_AT, RATE, STEPS, TURN
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.versions, needs("transformers", "accelerate", "lightning")]

# The source and who is lost; the ranks that start, those that are lost, and their replacements. If
# all are lost, there is no peer.
ROWS = {
    ("peer", "main"): ([0, 1], [0], [0]),
    ("peer", "other"): ([0, 1], [1], [1]),
    ("relay", "main"): ([0], [0], [1]),
    ("relay", "other"): ([0, 1], [1], [1]),
    ("relay", "all"): ([0, 1], [0, 1], [0, 1]),
    ("checkpoint", "main"): ([0, 1], [0], [0]),
    ("checkpoint", "other"): ([0, 1], [1], [1]),
    ("checkpoint", "all"): ([0, 1], [0, 1], [0, 1]),
}

# The gate runs these cases. It tests the Trainer with a relay in test_rollback.py.
IN_GATE = [("lightning", "peer", "main"), ("loop", "checkpoint", "all")]
CASES = [(framework, *row) for framework in ("trainer", "lightning", "loop") for row in ROWS]


@pytest.fixture(scope="session")
def oracles():
    """The results of the undisturbed runs, by framework. The first test that needs one runs it."""
    return {}


def play(outages, framework, source, first, lost, replacements):
    """Returns the results of the workers that reach the end, by rank, and the names of the
    files.
    """

    def start(rank, machine, resumes):
        (folder / machine).mkdir()
        (folder / machine / "out").symlink_to(bucket)
        team.start(rank, replaced.train, framework, machine, resumes, len(first) == 1)

    bucket = (folder := outages.folder / source) / "bucket"
    bucket.mkdir(parents=True)
    (folder / "turns").touch()
    team = outages.relay(folder, keeps=source == "relay")
    for rank in first:
        start(rank, f"first-{rank}", resumes=False)
    outages.await_workers(team, lambda: replaced.turns(folder) >= LOST_AT)
    outages.lose(team, lost, kept=3 * EVERY * (source == "relay"))
    for rank in lost:
        (folder / f"first-{rank}" / "out").unlink()
    if lost == first:
        bucket = bucket.rename(folder / "mounted-elsewhere")
    (folder / "replaced").touch()
    for rank in replacements:
        start(rank, f"new-{rank}", resumes=source == "checkpoint")
    results = {rank: team.result(rank) for rank in sorted({*first} - {*lost} | {*replacements})}
    for process in team.processes.values():
        process.join(TIMEOUT)
    return results, {str(path.relative_to(bucket)) for path in bucket.rglob("[!.]*")}


@pytest.mark.parametrize(
    ("framework", "source", "lost"),
    [pytest.param(*case, marks=[] if case in IN_GATE else pytest.mark.slow) for case in CASES],
)
def test_a_replacement_gives_the_result_of_an_undisturbed_run(
    oracles, outages, framework, source, lost
):
    if framework not in oracles:
        oracles[framework] = play(outages, framework, "undisturbed", [0, 1], [], [])
    undisturbed, expected_files = oracles[framework]
    results, files = play(outages, framework, source, *ROWS[source, lost])
    oracle = undisturbed[0]
    main = results[min(results)]

    # Lightning itself begins a new version of its log when it resumes.
    comparable = {name for name in files if source != "checkpoint" or "version_1" not in name}
    assert comparable == expected_files
    assert main["best"] == oracle["best"]
    assert str(BEST) in oracle["best"]
    logged_steps = [[step for step, _ in one["rates"]] for one in (oracle, main)]
    assert logged_steps == [[*range(EVERY, STEPS + 1, EVERY)]] * 2
    for (_, expected), (_, rate) in zip(oracle["rates"][:-1], main["rates"]):
        # The steps of w2 may be on their way.
        assert rate == pytest.approx(expected, abs=RATE / TURN)
    assert main["average"] < main["limit"] + 0.001
    # The anchor lacks a residual.
    assert max(results[rank]["start"] for rank in ROWS[source, lost][2]) < 0.9 * oracle["start"]
    assert [one["summary"] for one in results.values()] == [main["summary"]] * len(results)
    assert main["summary"][:2] == oracle["summary"][:2]
