"""The commands whose power is cut, in their order, and what must be true after each."""

from __future__ import annotations

from dataclasses import dataclass

from lab.generators.power_cuts.image import ADDRESS, MOUNTS
from lab.hosts.etcd_binaries import etcd_folder

OLDER, NEWER = etcd_folder() / "3.5.37", etcd_folder() / "3.6.18"
SITE, STORE, DATA = MOUNTS["site"], MOUNTS["store"], MOUNTS["data"]
STATE = ".etcdpilot/prod"
CONFIRMED = "--yes --yes-i-mean prod"

SHELL = f"""cd {SITE}
export ETCDPILOT_WATCH_AFTER_CHANGE=0s ETCDPILOT_PROBE_SCALE=10 ETCDPILOT_PASSPHRASE='only for tests'
ctl() {{
  {NEWER}/etcdctl --endpoints https://{ADDRESS}:2379 --dial-timeout 60s --command-timeout 60s \\
    --cacert {STATE}/ca.crt --cert {STATE}/client.crt --key {STATE}/client.key "$@"
}}
"""
CLUSTER_FILE = f"""cat > cluster.yaml <<END
name: prod
etcd: {{version: {OLDER.name}, source: {{directory: {OLDER}}}}}
members: [{{name: etcd-0, host: {ADDRESS}}}]
backup: {{store: {STORE}}}
END"""
RECORDING = """etcdpilot backup stream > /run/recorder 2>&1 &
timeout 600 sh -c 'until grep -qE "Recording|Continuing" /run/recorder; do sleep 2; done'
ctl put recorded 1
sleep 15
kill $!
wait $!"""


@dataclass(frozen=True)
class Chapter:
    """All but `name` and `keys` are shell scripts. `proof` fails unless the command had its effect.
    `keys` are those that etcd must serve after a boot; None if it must not run."""

    name: str
    command: str
    proof: str
    keys: tuple[str, ...] | None
    preparation: str = ""


SAVED, RECORDED = ("saved",), ("recorded", "saved")
NOTHING_TO_DO = "etcdpilot plan | tee /dev/stderr | grep 'Nothing to do'"
STORY = (
    Chapter("apply", "etcdpilot apply --yes", NOTHING_TO_DO, (), CLUSTER_FILE),
    Chapter(
        "backup save",
        "etcdpilot backup save",
        "etcdpilot backup verify latest",
        SAVED,
        "ctl put saved 1",
    ),
    Chapter(
        "pki renew",
        "etcdpilot pki renew --yes",
        "! sha256sum --check old-certificate",
        SAVED,
        "sha256sum /etc/etcd/tls/server.crt > old-certificate",
    ),
    Chapter(
        "pki rotate-ca",
        "etcdpilot pki rotate-ca --yes",
        f"{NOTHING_TO_DO}; ! sha256sum --check old-ca",
        SAVED,
        "sha256sum /etc/etcd/tls/client-ca.crt > old-ca",
    ),
    Chapter(
        "state export",
        f"test -e {STORE}/state.age || etcdpilot state export {STORE}/state.age",
        f"etcdpilot state import {STORE}/state.age --state /run/imported",
        SAVED,
    ),
    Chapter("backup stream", RECORDING, "etcdpilot backup verify", RECORDED),
    Chapter(
        "restore",
        f"etcdpilot restore --at latest {CONFIRMED}",
        NOTHING_TO_DO,
        RECORDED,
        "ctl del saved; ctl put mistake 1",
    ),
    Chapter(
        "upgrade",
        f"etcdpilot upgrade {NEWER.name} --etcd-dir {NEWER} --yes",
        f"ctl endpoint status | grep -F {NEWER.name}",
        RECORDED,
    ),
    Chapter(
        "recover data",
        f"etcdpilot recover data {CONFIRMED}",
        NOTHING_TO_DO,
        ("last", *RECORDED),
        "etcdpilot backup save; ctl put last 1; systemctl stop etcd; "
        f"truncate -s 8K {DATA}/member/snap/db",
    ),
    Chapter("down", f"etcdpilot down {CONFIRMED}", "! systemctl is-active etcd", None),
)
