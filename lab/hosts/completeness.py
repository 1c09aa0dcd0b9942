"""`lab/bin/require`: with ETCDPILOT_LAB=must, fails if tests would be skipped for a missing part.

It asks for the parts, and does not read why tests were skipped: many skips are intended, such as
those of the long tests, or of a feature that a release of etcd lacks.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path

from lab.hosts import readiness
from lab.hosts.engine_image import why_no_engines
from lab.hosts.etcd_binaries import etcd_folder, ways, ways_to_tools
from lab.hosts.host_packages import why_no_packages
from lab.hosts.kubernetes.node_image import why_no_nodes
from lab.support.browser import browser
from lab.support.paths import cache_folder

LEFT_OUT = "ETCDPILOT_LAB_WITHOUT"


def _why_not_fetched(folder: Path, names: Iterable[str]) -> str | None:
    missing = [name for name in names if not (folder / name).is_dir()]
    return f"needs {', '.join(missing)}: run lab/bin/binaries --tools" if missing else None


def _why_no_browser() -> str | None:
    is_there = browser() and find_spec("playwright")
    return None if is_there else "needs Chromium and Playwright: run make lab"


def _why_no_patroni() -> str | None:
    return None if readiness.patroni() else "needs Patroni and PostgreSQL: run lab/bin/prepare"


def _why_no_s3() -> str | None:
    is_there = Path(sys.executable).with_name("weed").exists()
    return None if is_there else "needs SeaweedFS: run make lab"


# Each function returns why its part is missing, or None.
PARTS: Mapping[str, Callable[[], str | None]] = {
    "releases": lambda: _why_not_fetched(etcd_folder(), dict(ways())),
    "tools": lambda: _why_not_fetched(cache_folder() / "tools", dict(ways_to_tools())),
    "browser": _why_no_browser,
    "patroni": _why_no_patroni,
    "s3": _why_no_s3,
    "hosts": lambda: readiness.why_not() or why_no_packages(),
    "containers": why_no_engines,
    "kubernetes": why_no_nodes,
}


def require(indispensable: Sequence[str]) -> int:
    """Return the exit code. `indispensable`: parts without which the caller would test nothing, so
    that they cannot be left out."""
    if os.environ.get("ETCDPILOT_LAB") != "must":
        return 0
    left_out = set(os.environ.get(LEFT_OUT, "").replace(",", " ").split())
    if unknown := sorted({*left_out, *indispensable} - PARTS.keys()):
        print(f"Unknown: {', '.join(unknown)}. The parts are {', '.join(PARTS)}.", file=sys.stderr)
        return 2
    missing = {name: reason for name, why_not in PARTS.items() if (reason := why_not())}
    excused = left_out - set(indispensable)
    for name, reason in missing.items():
        print(f"{'left out' if name in excused else 'MISSING'}: {name}: {reason}", file=sys.stderr)
    if missing.keys() <= excused:
        return 0
    if missing.keys().isdisjoint(indispensable):
        print(f"To test without them: export {LEFT_OUT}={','.join(missing)}", file=sys.stderr)
    return 1
