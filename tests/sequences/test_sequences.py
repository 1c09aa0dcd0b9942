"""Runs a few short sequences of commands and faults. `make faults` runs many random ones. See
contributing/long-tests.md.

Every file in `found/` is a sequence that once broke a promise, named after what must hold. They run
with ETCDPILOT_LONG=1.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from lab.generators.sequences.command import is_possible, run_locally
from lab.generators.sequences.drawing import COMMANDS, draw
from lab.generators.sequences.places import LAYOUTS
from lab.generators.sequences.sequence import Moment, Sequence
from lab.support.extent import LONG, some

FOUND = sorted((Path(__file__).parent / "found").glob("*.txt"))
SHORT = {
    "a change that is interrupted is finished by the same command": """\
etcd 3.5.37
members 3
member add etcd-3
  before step 5: kill controller
""",
    "members that die while options change are started again": """\
etcd 3.6.18
members 3
set auto-compaction-retention 2h
  before step 3: kill etcd-1
""",
}


def judged(sequence: Sequence) -> None:
    if not is_possible(sequence):
        pytest.skip("needs other releases of etcd: run lab/bin/binaries")
    found = run_locally(sequence)
    assert not found.problem, "\n".join([str(sequence), *found.said, found.problem])


@pytest.mark.local
@pytest.mark.parametrize("name", some(list(SHORT), 0))
def test_short_sequence(name: str) -> None:
    judged(Sequence.parse(SHORT[name]))


@pytest.mark.local
@pytest.mark.timeout(900)
@pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")
@pytest.mark.parametrize("file", FOUND, ids=lambda file: file.stem)
def test_sequence_that_once_broke_a_promise(file: Path) -> None:
    judged(Sequence.parse(file.read_text()))


def test_a_seed_always_gives_the_same_sequence_and_its_text_reads_back() -> None:
    for seed in range(300):
        drawn = draw(seed, hosts=True)
        assert drawn == draw(seed, hosts=True)
        assert Sequence.parse(str(drawn)) == drawn


def test_every_variant_and_every_command_is_drawn() -> None:
    drawn = [draw(seed, hosts=True) for seed in range(300)]
    assert {each.variant.adopted for each in drawn} == {"", *LAYOUTS}
    kinds = {(each.variant.tls, each.variant.auth, bool(each.variant.adopted)) for each in drawn}
    assert len(kinds) == 8
    typed = {" ".join(command.words) for each in drawn for command in each.commands}
    assert [kind for kind in COMMANDS if not any(each.startswith(kind) for each in typed)] == []


def test_a_failure_is_shortened_to_the_command_and_the_fault_that_cause_it() -> None:
    from lab.generators.sequences.command import minimize
    from lab.generators.sequences.running import Run

    long = Sequence.parse("""\
etcd 3.5.37
members 3
restart
  in step 2 + 50 ms: kill etcd-1
member add etcd-3
  in step 4 + 120 ms: kill controller
  at 300 ms: suspend etcd-0 500 ms
defrag
""")

    def breaks(sequence: Sequence) -> Run:
        text = str(sequence)
        return Run(
            problem="lost" if "member add etcd-3" in text and "kill controller" in text else ""
        )

    short = minimize(long, breaks, 100)
    assert (
        str(short)
        == "etcd 3.5.37\nmembers 3\nmember add etcd-3\n  before step 4: kill controller\n"
    )
    assert short.commands[0].faults[0].moment == Moment("before", 4)
