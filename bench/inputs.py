"""Measures how fast input past its limit is refused, and how `lint` grows with its input.

    python -m bench.inputs [--rounds 3]

Each command gets 2 GB of address space, and a file of 1 GB or with 10,000 levels. It must end with
its own message within 2 seconds. `lint` of 20,000 lines may take 12 times as long as of 2,000, with
a correction in every tenth line.
"""

from __future__ import annotations

import resource
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from bench.budgets import LINEAR, Budget
from bench.harness import (
    ETCDPILOT,
    Report,
    command_line,
    in_turns,
    plain_environment,
    run,
    scratch,
    seconds,
    timed,
)

ADDRESS_SPACE = 2 * 10**9
REFUSAL_SECONDS = Budget(2, "longer looks like a hang", "refusal of oversized input")
GROWTH = LINEAR.for_all("lint of 20,000 lines")
NESTED = "[" * 10_000 + "]" * 10_000
# Nothing listens there: every input is refused before the first request.
NOWHERE = "--endpoints 127.0.0.1:1"
CLUSTER = "name: a\netcd: {version: 3.6.18}\nmembers: [{name: a, host: 127.0.0.1}]\n"
LOGIN = "name: a\nhosts: {kind: external}\naccess: {endpoints: [http://127.0.0.1:1], user: a, password-file: huge}\n"
TOO_LARGE, TOO_DEEP = "too large", "levels deep"
# The command, and a part of its message. Standard input is the file `huge`.
REFUSALS = {
    "-f huge plan": TOO_LARGE,
    "-f nested plan": TOO_DEEP,
    "-f aliases plan": "aliases",
    "apply huge": TOO_LARGE,
    "apply nested": TOO_DEEP,
    "state import huge": TOO_LARGE,
    "-f login.yaml kv get a": TOO_LARGE,
    f"kv get a {NOWHERE} --cacert huge": TOO_LARGE,
    f"kv put a {NOWHERE}": TOO_LARGE,
    f"kv import huge {NOWHERE}": TOO_LARGE,
    f"kv import - {NOWHERE}": TOO_LARGE,
    f"kv import nested {NOWHERE}": "nested",
    f"kv diff huge huge {NOWHERE}": TOO_LARGE,
    f"kv flannel huge {NOWHERE}": TOO_LARGE,
    f"kv flannel nested {NOWHERE}": TOO_DEEP,
    "pki check huge": TOO_LARGE,
    "pki gencert -initca huge": TOO_LARGE,
    "pki gencert -initca nested": TOO_DEEP,
    "confd -onetime -config-file huge": TOO_LARGE,
    "confd -onetime -config-file nested.toml": TOO_DEEP,
    "confd -onetime -config-file dotted.toml": TOO_DEEP,
    "lint huge": TOO_LARGE,
    "lint -": TOO_LARGE,
    "lint nested.yml": TOO_DEEP,
    "lint aliases": "aliases",
}


def tenth(usual: str, wrong: str, head: str = "") -> Callable[[int], str]:
    """A text with that many lines, of which every tenth is `wrong`."""
    return lambda lines: (
        head
        + "".join(
            (usual if number % 10 else wrong).replace("@", str(number)) for number in range(lines)
        )
    )


def blocks(block: str, head: str = "") -> Callable[[int], str]:
    count = block.count("\n")
    return lambda lines: head + "".join(block.replace("@", str(n)) for n in range(lines // count))


START = "etcd --name=m@ --data-dir=/d --heartbeat-intervl=100"
GROWING = {
    "script.sh": tenth("etcdctl put /a@ b\n", "etcdctl rm /a@\n"),
    "starts.sh": tenth("export A@=1\n", f"{START}\n"),
    "etcd.service": tenth(
        "Environment=A@=1\n",
        "Environment=ETCD_NAME=m@\n",
        "[Service]\nExecStart=/bin/etcd --name=a --data-dir=/d\n",
    ),
    "etcd.env": tenth("OTHER_@=1\n", "ETCD_QUOTA_BACKEND_BYTES=@MiB\n"),
    "guide.md": blocks(f"Step @:\n\n```sh\n{START}\n" + "etcdctl get /a@\n" * 5 + "```\n"),
    "compose.yml": blocks(
        f"  m@:\n    image: etcd\n    command: {START}\n    labels:\n" + "      - a\n" * 6,
        "services:\n",
    ),
}


def main() -> int:
    options = command_line(__doc__, rounds=3).parse_args()
    report = Report()
    with scratch() as folder:
        for command, times in refusals(folder, options.rounds):
            report.limit(command, median(times), REFUSAL_SECONDS, "s")
        for name, text in GROWING.items():
            compare_sizes(report, folder / name, text, options.rounds)
    return report.exit_code


def write_inputs(folder: Path) -> None:
    with (folder / "huge").open("wb") as file:
        for _ in range(130):  # past the largest limit; the rest takes no space
            file.write(b"a" * 2**20)
        file.truncate(10**9)
    aliases = "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12))
    texts = {
        "cluster.yaml": CLUSTER,
        "login.yaml": LOGIN,
        "nested": NESTED,
        "nested.toml": f"a = {NESTED}",
        "dotted.toml": "a." * 100_000 + "a = 1",
        "nested.yml": f"data-dir: {NESTED}",
        "aliases": f"services: &a0 [a]\n{aliases}",
    }
    for name, text in texts.items():
        (folder / name).write_text(text)
    (folder / "huge").chmod(0o600)


def limit_address_space() -> None:
    resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE, ADDRESS_SPACE))


def refusals(folder: Path, rounds: int) -> Iterator[tuple[str, list[float]]]:
    write_inputs(folder)
    for command in REFUSALS:
        yield command, [timed(lambda x=command: refuse(x, folder)) for _ in range(rounds)]


def refuse(command: str, folder: Path) -> None:
    """ChildProcessError unless it ends with its own message."""
    done = run(
        ["sh", "-c", f'exec "$0" {command} <huge', ETCDPILOT],
        cwd=folder,
        env=plain_environment() | {"XDG_CACHE_HOME": str(folder / "cache")},
        code=None,
        preexec_fn=limit_address_space,
    )
    said = (done.stdout + done.stderr).decode()
    if done.returncode not in (1, 2) or REFUSALS[command] not in said:
        raise ChildProcessError(f"{command} ended with {done.returncode}:\n{said[-1000:]}")


def compare_sizes(report: Report, path: Path, text: Callable[[int], str], rounds: int) -> None:
    def lint(lines: int) -> float:
        path.write_text(text(lines))
        return seconds([ETCDPILOT, "lint", path], code=1)

    times = in_turns(rounds, {"long": lambda: lint(20_000), "short": lambda: lint(2_000)})
    work = f"lint of {path.name} with 20,000 lines"
    report.ratio(work, times["long"], times["short"], "2,000 lines", GROWTH)


if __name__ == "__main__":
    sys.exit(main())
