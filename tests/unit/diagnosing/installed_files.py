"""Installs members in folders, in the ways in which people do it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

import yaml

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.installations import find_etcds

UNIT = "/etc/systemd/system/etcd.service"
PACKAGED = "/lib/systemd/system/etcd.service"
VARIABLES = "/etc/default/etcd"
CONFIG = "/etc/etcd/conf.yml"
START = "[Service]\nExecStart=/usr/bin/etcd"


def layouts(options: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return for each way the files with these options."""
    flags = [f"--{name}={value}" for name, value in options.items()]
    names = {name: name.upper().replace("-", "_") for name in options}
    variables = [f"ETCD_{names[name]}={value}" for name, value in options.items()]
    in_unit = "".join(f'Environment="{each}"\n' for each in variables)
    reading = f"\nEnvironmentFile=-{VARIABLES}\n"
    pod = {"containers": [{"image": "etcd:3.5.21", "command": ["etcd", *flags]}]}
    return {
        "flags": {UNIT: " \\\n  ".join((START, *flags)) + "\n"},
        "variables": {UNIT: START + reading, VARIABLES: "\n".join(variables)},
        "crlf": {UNIT: START + reading, VARIABLES: "\r\n".join(variables) + "\r\n"},
        "config": {
            UNIT: f"{START} --config-file {CONFIG}\n",
            CONFIG: "".join(f"{name}: {value}\n" for name, value in options.items()),
        },
        "drop-in": {PACKAGED: f"{START}\n", f"{UNIT}.d/a.conf": f"[Service]\n{in_unit}"},
        "other command": {
            PACKAGED: f"{START} --name=old\n",
            f"{UNIT}.d/a.conf": "[Service]\nExecStart=\n" + " ".join((START, *flags)),
        },
        "flags of a package": {PACKAGED: " ".join((START, *flags))},
        "variables of a package": {PACKAGED: f"{START}\n{in_unit}"},
        "flags in a variable": {
            PACKAGED: f"{START} $DAEMON_ARGS{reading}",
            VARIABLES: f'DAEMON_ARGS="{" ".join(flags)}"\n',
        },
        "passed on": {
            UNIT: START + "".join(f" --{name} ${{{names[name]}}}" for name in options) + reading,
            VARIABLES: "".join(f"{names[name]}={value}\n" for name, value in options.items()),
        },
        "pod": {
            "/etc/kubernetes/manifests/etcd.yaml": yaml.dump({"apiVersion": "v1", "spec": pod})
        },
    }


def install(root: Path, files: Mapping[str, str]) -> InstalledMember:
    """Write the files, and find the member on a host that is named after the folder."""
    for path, text in files.items():
        file = root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text.encode())
    machine = LocalMachine(str(root))
    machine.name, machine.is_remote = root.name, True
    (member,) = find_etcds(machine)
    return member


def after_edits(root: Path, edits: Iterable[object]) -> InstalledMember:
    own = [x for x in edits if isinstance(x, FileEdit) and x.target.host == root.name]
    assert not any(each.path.startswith(("/lib", "/usr")) for each in own)
    return install(root, {each.path: each.after for each in own})
