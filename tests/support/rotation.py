"""Chooses the releases and layouts of `make test-long`.

Cases of a test that differ only in the release or the layout take turns by the seed. Each case of
its other parameters, such as each fault, stays in every run.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Iterable

import pytest

from lab.support.etcd_versions import Etcd
from lab.support.extent import in_turn
from lab.support.local.raw_etcd import Binaries

# Beside the parameters whose value is a release of etcd. A `tree` is a release of etcdpilot.
ROTATING_PARAMETERS = ("layout", "release", "tree", "version")


def parameters_of(item: pytest.Item) -> dict[str, object]:
    return item.callspec.params if hasattr(item, "callspec") else {}


def rotating_parameters(item: pytest.Item) -> tuple[str, ...]:
    marker = item.get_closest_marker("rotates")
    return (*ROTATING_PARAMETERS, *(marker.args if marker else ()))


def is_release(value: object) -> bool:
    return isinstance(value, Etcd | Binaries)


def out_of_turn(items: Iterable[pytest.Item], seed: int) -> set[pytest.Item]:
    """Return the cases that this seed leaves out."""
    variants = defaultdict(list)
    for item in items:
        parameters = parameters_of(item)
        fixed = {
            name: value
            for name, value in parameters.items()
            if name not in rotating_parameters(item) and not is_release(value)
        }
        if len(fixed) < len(parameters) and not item.get_closest_marker("no_rotation"):
            variants[item.path, item.originalname, repr(fixed)].append(item)
    left_out = set()
    for (path, _, _), cases in variants.items():
        # The tests of a file get the same release, so they can share a cluster. Other files differ.
        turn = seed + zlib.crc32(path.name.encode())
        left_out |= set(cases) - set(in_turn(cases, turn))
    return left_out
