"""Three members that somebody else has installed correctly."""

from __future__ import annotations

from copy import replace
from pathlib import Path

from etcdpilot.model.state.installed import HostInspection, InstalledMember
from etcdpilot.workflows.change.member_locations import locate_member
from tests.unit.diagnosing.installed_files import (
    install,
    layouts,
)
from tests.unit.start_evidence import seen

DATA = "/var/lib/etcd"


def sound(number: int) -> dict[str, str]:
    url = f"https://10.0.0.1{number}"
    return {
        "name": f"m{number}",
        "data-dir": DATA,
        **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), f"{url}:2380"),
        **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), f"{url}:2379"),
        "initial-cluster": ",".join(f"m{n}=https://10.0.0.1{n}:2380" for n in (1, 2, 3)),
        **dict.fromkeys(("cert-file", "peer-cert-file"), f"/pki/m{number}.crt"),
        **dict.fromkeys(("key-file", "peer-key-file"), f"/pki/m{number}.key"),
        "snapshot-count": "5000",
    }


def member(root: Path, number: int, changes=None, layout="variables", **view) -> InstalledMember:
    options = {name: x for name, x in (sound(number) | (changes or {})).items() if x is not None}
    host = HostInspection(addresses={f"10.0.0.1{number}"}, data_folders={DATA})
    return replace(
        install(root / f"h{number}", layouts(options)[layout]), seen=replace(host, **view)
    )


def start_of(installed: InstalledMember, *lines: str, **changes):
    return seen(int(installed.host[1]), *lines, location=locate_member(installed), **changes)
