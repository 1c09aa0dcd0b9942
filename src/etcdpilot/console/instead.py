"""What to do instead of a command that needs hosts, if etcdpilot does not manage them."""

from __future__ import annotations

from pathlib import Path

from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.errors import Refused

ONE_BY_ONE = Remedy(
    "on one host after the other, the leader last. Before each host, check that all members are healthy:",
    Command("status"),
    "Before you stop the leader, give the leadership to another member:",
    Command("member move-leader"),
)
# The keys are beginnings of commands.
INSTEAD: dict[str, Advice] = {
    "plan": Remedy("To change the members:", Command("member --help")),
    "apply": Remedy("To change the members:", Command("member --help")),
    "up": Remedy(
        "Start etcd on its hosts, for example with:", Command.shell("systemctl start etcd")
    ),
    "down": Remedy(
        "Stop etcd on its hosts, for example with:", Command.shell("systemctl stop etcd")
    ),
    "restart": "Restart etcd " + ONE_BY_ONE,
    "upgrade": "Take a backup with "
    + Command("backup save")
    + ". Then replace etcd's programs "
    + ONE_BY_ONE,
    "restore": "Restore the snapshot on every host with `etcdutl snapshot restore`.",
    "recover quorum": "Start the members that are down on their hosts. If most machines are gone for good, restore a "
    "snapshot on every host with `etcdutl snapshot restore`.",
    "pki": Remedy(
        "Renew certificates with the tool that created them. To see when they expire:",
        Command("pki status"),
    ),
    "backup schedule": Remedy("Take the backups from this machine:", Command("backup schedule")),
    "backup collect": Remedy("Take a backup from here:", Command("backup save")),
}
OTHERWISE = Remedy("To look at this cluster:", Command("status"))


def refuse_external(file: Path, command_path: str) -> Refused:
    """`command_path` as click has it: "etcdpilot pki renew"."""
    command = command_path.partition(" ")[2]
    instead = (text for start, text in INSTEAD.items() if f"{command} ".startswith(f"{start} "))
    return Refused(
        f"{mention(command)} needs the hosts of the members, and etcdpilot does not manage them.",
        why=f"{file} says `hosts: {{kind: external}}`, so only etcd itself can be reached.",
        remedy=next(instead, OTHERWISE),
    )
