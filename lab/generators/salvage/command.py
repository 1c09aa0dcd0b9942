"""The program `lab/bin/salvage`: runs seeded trials of `recover data` on real etcd."""

from __future__ import annotations

import argparse
import tempfile
import traceback
from collections import Counter
from pathlib import Path

from lab.generators.salvage.sources import Source, build
from lab.generators.salvage.trial import TrialResult, draw, run
from lab.support.etcd_versions import every_line
from lab.support.local.raw_etcd import Binaries, binaries_of


def releases() -> list[Binaries]:
    return [binaries_of(each) for each in every_line() if each.line >= (3, 4)]


class Sources:
    """Each is built when it is first needed."""

    def __init__(self, folder: Path, seed: int = 1) -> None:
        self._folder, self._seed = folder, seed
        self._built: dict[str, Source] = {}

    def of(self, binaries: Binaries, kind: str) -> Source:
        if (name := f"{binaries.version}-{kind}") not in self._built:
            self._built[name] = build(binaries, kind, self._folder / name, self._seed)
        return self._built[name]


def counted(outcome: TrialResult) -> Counter[str]:
    result = outcome.result
    if result is None:
        return Counter(["refused, because nothing was left"])
    return Counter(
        {
            "results on which etcd started and compacted": 1,
            "complete": result.is_complete,
            "had to have every write, and did": outcome.had_to_be_complete,
            "did not match their inputs, and said so": bool(result.discrepancies),
            "certain keys": result.certain,
            "doubtful keys": result.doubtful,
            "certain keys with noise in their value, as the output warned": outcome.damaged_values,
        }
    )


def command() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the requests in the sources")
    parser.add_argument(
        "--first", type=int, help="the seed of the first trial [default: 1000 × seed]"
    )
    parser.add_argument("--runs", type=int, default=300)
    parser.add_argument("--etcd", default="", help="only this minor version, such as 3.6")
    options = parser.parse_args()
    first = 1000 * options.seed if options.first is None else options.first
    lines = [each for each in releases() if each.version.startswith(options.etcd)]
    if not lines:
        parser.error(f"the lab has no etcd {options.etcd}")
    totals, failed = Counter[str](), []
    with tempfile.TemporaryDirectory(prefix="etcdpilot-salvage-") as scratch:
        sources = Sources(Path(scratch), options.seed)
        for seed in range(first, first + options.runs):
            is_tiny = bool(seed % 2)
            trial, binaries = draw(seed, is_tiny=is_tiny), lines[seed // 2 % len(lines)]
            with tempfile.TemporaryDirectory(dir=scratch) as folder:
                try:
                    if is_tiny:
                        source = build(binaries, trial.kind, Path(folder) / "source", seed)
                    else:
                        source = sources.of(binaries, trial.kind)
                    outcome = run(trial, source, Path(folder))
                except Exception:
                    print(f"FAILED etcd {binaries} {trial}\n{traceback.format_exc()}", flush=True)
                    failed.append((trial.seed, binaries.version))
                    continue
            totals += counted(outcome)
            totals["with fewer than 20 keys"] += len(source.in_the_end.keys) < 20
            totals["with an empty database"] += not source.in_database.keys
            totals["with a base"] += trial.has_base
            print(
                f"ok etcd {binaries} {trial}: {outcome.right:.1%} of the keys are right", flush=True
            )
    print(f"\n{options.runs} trials, {len(failed)} failed")
    print("\n".join(f"{count:8} {name}" for name, count in totals.items()))
    for seed, version in failed:
        print(f"lab/bin/salvage --seed {options.seed} --first {seed} --runs 1 --etcd {version}")
    return 1 if failed else 0
