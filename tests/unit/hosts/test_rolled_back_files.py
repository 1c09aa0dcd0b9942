"""A rollback of a correction gives files their contents, owners and modes back."""

import os
import stat
import subprocess
from types import SimpleNamespace

from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import AccessEdit, EditTarget, FileEdit, SwapEdit


class MachineInFolder:
    """Runs the scripts here, with a folder in the place of /etc."""

    name = "here"

    def __init__(self, etc):
        self.etc = etc

    async def run(self, doing, script, *arguments, stdin=b"", seconds=0):
        words = [each.replace("/etc/.", f"{self.etc}/.") for each in arguments]
        script = script.replace("sync -f /etc", "true")
        command = ["sh", "-c", script, "sh", *words]
        return subprocess.run(command, input=stdin, check=True, capture_output=True).stdout

    def read(self, path):
        raise FileNotFoundError(path)


def described(folder):
    visible = (path for path in (folder, *folder.rglob("*")) if not path.name.startswith("."))
    return {
        path: (
            path.stat().st_uid,
            stat.S_IMODE(path.stat().st_mode),
            path.is_file() and path.read_text(),
        )
        for path in visible
    }


async def test_a_rollback_restores_contents_owners_and_modes(tmp_path):
    folder = tmp_path / "member"
    (folder / "my data").mkdir(parents=True)
    for name, mode in (("env", 0o640), ("crt", 0o644), ("key", 0o600), ("my data/a\nb", 0o604)):
        (folder / name).write_text(f"{name}\n")
        (folder / name).chmod(mode)
    before, target = described(folder), EditTarget("a", "", "etcd.service")
    owner = "nobody" if os.geteuid() == 0 else ""
    edits = (
        FileEdit(target, f"{folder}/env", "env\n", "corrected\n"),
        AccessEdit(target, f"{folder}/env", owner, "600"),
        AccessEdit(target, f"{folder}/my data", owner, "2700", is_recursive=True),
        SwapEdit(target, (f"{folder}/crt", f"{folder}/key")),
    )
    correction = MemberCorrection(target, edits, "stamp", "", "", was_working=True)
    log = SimpleNamespace(unit="etcd.service")
    member = ForeignMember(
        SimpleNamespace(machine=MachineInFolder(tmp_path), manager=None, log=log)
    )

    await member.begin(correction)
    await member.make_edits(correction)
    assert all(now != before[path] for path, now in described(folder).items() if path != folder)
    await member.restore_files(correction)
    await member.finish()

    assert described(folder) == before and list(tmp_path.iterdir()) == [folder]
