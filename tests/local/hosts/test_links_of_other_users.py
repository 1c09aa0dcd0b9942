"""Scripts that root runs on hosts do not read or write files through links of other users."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path

import pytest

from etcdpilot.hosts.consumer_host import WRITE as WRITE_FOR_PROGRAM
from etcdpilot.hosts.consumer_host import ConsumerHost, ThisMachine
from etcdpilot.hosts.data_directory.data_move import MOVE_DATA
from etcdpilot.hosts.data_directory.own_data import MAKE_READY, MOVE_IN, OWN_PLACES, RECEIVE
from etcdpilot.hosts.lock_on_host import NO_CHECK
from etcdpilot.hosts.scripts.timer_snapshots import ABSENT, FETCH
from etcdpilot.hosts.scripts.write_files import GO_TO, MAKE_DATA_DIRECTORY, WRITE, arguments, stream
from etcdpilot.hosts.setup.probe_listener import LISTEN
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.rendering.schedule import SCRIPT
from tests.local.another_user import NOBODY, as_root, give_to_nobody


@as_root
def test_a_restore_on_a_host_follows_no_link_that_the_user_of_etcd_has_made(tmp_path: Path) -> None:
    """The data is first restored into a directory in which this user may be able to create links,
    for example if the data directory is a mount point."""
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    for directory in (theirs, victim / "ready"):
        directory.mkdir(parents=True)
    (victim / "ready" / "kept").touch()
    give_to_nobody(theirs)
    data, link = theirs / "data", theirs / "data.restoring"
    link.symlink_to(victim)

    def run(script: str, *arguments: str, sent: str = "") -> subprocess.CompletedProcess[str]:
        places = (str(data), "", "nobody", "", "")
        words = ["sh", "-c", NO_CHECK + OWN_PLACES + script, "sh", *places, *arguments]
        return subprocess.run(words, input=sent, capture_output=True, text=True, check=False)

    receive = partial(run, RECEIVE, "4", "mark", sent="data")
    seal = partial(run, MAKE_READY, "4", "aside", "5", "mark", "4", "a.wal", "1", sent="markw")
    for script in (receive, seal):
        assert "not a directory that belongs to root" in script().stderr
    assert [str(path.relative_to(victim)) for path in victim.rglob("*")] == ["ready", "ready/kept"]
    link.unlink()
    assert [each.returncode for each in (receive(), seal(), run(MOVE_IN, "mark"))] == [0, 0, 0]
    assert (data / "member/snap/db").read_text() == "data"
    assert {each.stat().st_uid for each in (data, *data.rglob("*"))} == {NOBODY}
    assert not link.exists()


@as_root
def test_a_data_directory_is_given_away_through_no_link_that_the_user_of_etcd_has_made(
    tmp_path: Path,
) -> None:
    """For example, Debian's package creates /var/lib/etcd for this user, and the data directory can
    be below it."""
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    link = theirs / "data"
    link.symlink_to(victim)
    os.chown(link, NOBODY, -1, follow_symlinks=False)

    def make() -> str:
        words = [
            "sh",
            "-c",
            f'{MAKE_DATA_DIRECTORY}make_data_directory "$@"',
            "sh",
            str(link),
            "nobody",
        ]
        return subprocess.run(words, capture_output=True, text=True, check=False).stderr

    assert "another user can change a link" in make() and victim.stat().st_uid == 0
    # Now it is a link of root, but this user could have moved it there.
    os.chown(link, 0, -1, follow_symlinks=False)
    assert "another user can change a link" in make() and victim.stat().st_uid == 0
    link.unlink()
    assert make() == "" and link.stat().st_uid == NOBODY


@as_root
@pytest.mark.parametrize("way", ["theirs/above/victim", "link"])
def test_no_link_of_etcds_user_is_followed_anywhere_on_the_way_to_a_data_directory(
    tmp_path: Path, way: str
) -> None:
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    for name, target in (("above", tmp_path), ("disk", victim)):
        (theirs / name).symlink_to(target)
        os.chown(theirs / name, NOBODY, -1, follow_symlinks=False)
    (tmp_path / "link").symlink_to(theirs / "disk")  # of root, to a link of etcd's user

    def make() -> str:
        words = [
            "sh",
            "-c",
            f'{MAKE_DATA_DIRECTORY}make_data_directory "$@"',
            "sh",
            str(tmp_path / way),
            "nobody",
        ]
        return subprocess.run(words, capture_output=True, text=True, check=False).stderr

    assert "another user can change a link" in make() and victim.stat().st_uid == 0
    os.chown(theirs, 0, -1)
    for name in ("above", "disk"):
        os.chown(theirs / name, 0, -1, follow_symlinks=False)
    assert make() == "" and victim.stat().st_uid == NOBODY, "links of root must be followed"


@as_root
def test_the_temporary_etcd_follows_no_link_of_etcds_user(
    tmp_path: Path,
) -> None:
    """A temporary etcd tests the connections of a new member. It writes its log next to the data
    directory, where this user may be able to create links."""
    theirs, victim, etcd = (tmp_path / name for name in ("theirs", "victim", "etcd"))
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    etcd.write_text("#!/bin/sh\necho from etcd\nexit 1\n")
    etcd.chmod(0o755)
    place = theirs / "data.probe"

    def listen(meanwhile: str = "") -> str:
        words = ["sh", "-c", NO_CHECK + meanwhile + LISTEN, "sh", str(place), str(etcd)]
        with subprocess.Popen(
            words, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as listening:
            listening.wait()  # its input must stay open, because the script ends with it
            return listening.communicate()[1]

    assert "from etcd" in listen() and not place.exists()
    replace = f"rm -r {place}; ln -s {victim} {place}; chown -h nobody {place}"
    assert "not a directory that belongs to root" in listen(
        f'mkdir() {{ command mkdir "$@" && {replace}; }}\n'
    )
    assert not list(victim.iterdir())


@as_root
def test_root_reads_no_file_of_a_member_through_a_link_of_etcds_user(tmp_path: Path) -> None:
    """Before etcdpilot changes a file, it reads the old text. If the member does not start, it
    writes this text back, into a file that etcd's user can read."""
    theirs, secret = tmp_path / "theirs", tmp_path / "secret"
    theirs.mkdir()
    secret.write_text("root's")
    (theirs / "server.crt").write_text("theirs")
    give_to_nobody(theirs)
    for name, target in (("link.crt", secret), ("above", tmp_path)):
        (theirs / name).symlink_to(target)
        os.chown(theirs / name, NOBODY, -1, follow_symlinks=False)
    (tmp_path / "live").symlink_to("theirs/server.crt")  # a link of root, such as certbot creates

    def read(name: str) -> tuple[int, str]:
        words = ["sh", "-c", FETCH, "sh", str(tmp_path / name)]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout

    assert read("theirs/server.crt") == read("live") == (0, "theirs")
    assert read("nothing") == (ABSENT, "")
    for name in ("theirs/link.crt", "theirs/above/secret"):
        assert read(name) == (1, "")


@as_root
def test_root_writes_no_file_of_a_member_through_a_link_of_etcds_user(tmp_path: Path) -> None:
    """With a link to /etc/profile.d, for example, every user would run guard.sh at login."""
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    (theirs / "config").symlink_to(victim)
    files = [
        FileToWrite(f"{theirs}/config/guard.sh", 0o755, "root", b"exit"),
        FileToWrite(f"{theirs}/config/server.key", 0o600, "nobody", b"key"),
    ]

    def write(meanwhile: str = "") -> str:
        words = ["sh", "-c", NO_CHECK + meanwhile + WRITE, "sh", *arguments(files, "")]
        return subprocess.run(
            words, input=b"".join(stream(files)), capture_output=True, check=False
        ).stderr.decode()

    os.chown(theirs / "config", NOBODY, -1, follow_symlinks=False)
    assert "another user can change a link" in write() and not [*victim.iterdir()]

    (theirs / "config").unlink()
    (theirs / "config").mkdir()
    replace = f"mv {theirs}/config {theirs}/away; ln -s {victim} {theirs}/config; chown -h nobody {theirs}/config"
    said = write(f'chown() {{ unset -f chown; {replace}; chown "$@"; }}\n')
    assert said and not [*victim.iterdir()]

    os.chown(theirs / "config", 0, -1, follow_symlinks=False)
    os.chown(theirs, 0, -1)
    assert write() == "" and (victim / "guard.sh").read_text() == "exit"


@as_root
def test_root_enters_no_directory_through_a_link_that_its_shell_has_not_noticed(
    tmp_path: Path,
) -> None:
    """`pwd` of bash, which is the `sh` of Fedora, prints the path that bash found before it changed
    the directory. A link may have replaced it since, so the script must ask the system."""
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    (theirs / "data").symlink_to(victim)
    os.chown(theirs / "data", NOBODY, -1, follow_symlinks=False)
    unaware = 'pwd() { printf %s "$at"; }\n' + GO_TO + 'give_away "$1" nobody'
    done = subprocess.run(["sh", "-c", unaware, "sh", theirs / "data"], check=False)
    assert done.returncode and victim.stat().st_uid == 0


@as_root
def test_a_directory_for_the_files_of_a_program_is_made_through_no_link_of_its_user(
    tmp_path: Path,
) -> None:
    theirs, victim = tmp_path / "theirs", tmp_path / "victim"
    theirs.mkdir()
    victim.mkdir()
    give_to_nobody(theirs)
    (theirs / "link").symlink_to(victim)
    os.chown(theirs / "link", NOBODY, -1, follow_symlinks=False)
    key = f"{theirs}/link/new/client.key"
    words = ["sh", "-c", NO_CHECK + WRITE_FOR_PROGRAM, "sh", "", key, "600", "nobody"]
    done = subprocess.run(words, input=b"a2V5\n", capture_output=True, check=False)
    assert b"another user can change a link" in done.stderr and not [*victim.iterdir()]


@as_root
def test_a_backup_that_root_takes_on_a_host_follows_no_link_of_etcds_user(tmp_path: Path) -> None:
    """The directory often belongs to this user, if backups were made by hand before. The user can
    also choose what a snapshot contains."""
    backups, victim, snapshot, etcdctl = (
        tmp_path / name for name in ("backups", "victim", "snapshot", "etcdctl")
    )
    backups.mkdir()
    give_to_nobody(backups)
    victim.write_text("root's")
    snapshot.write_bytes(bytes(512) + hashlib.sha256(bytes(512)).digest())
    as_nobody = "setpriv --reuid=nobody --regid=nogroup --clear-groups"
    link = f'(cd "$(dirname "$3")" && {as_nobody} ln -sfT {victim} "${{3##*/}}" 2>/dev/null)'
    status = """[ "$1" = snapshot ] || exec echo '"dbSize":512'"""
    etcdctl.write_text(f'#!/bin/sh\n{status}\n{link}\ncat {snapshot} >"$3"\n')
    (backups / "a.last-run").symlink_to(victim)
    etcdctl.chmod(0o755)
    words = ["sh", "-c", SCRIPT, "sh", str(backups), "7", "a", str(etcdctl)]
    assert subprocess.run(words, capture_output=True, check=False).returncode == 0
    assert victim.read_text() == "root's"
    assert sorted(path.suffix for path in backups.glob("a-*")) == [".db", ".json", ".sha256"]


@as_root
def test_data_is_copied_to_another_disk_while_only_root_can_write_there(tmp_path: Path) -> None:
    """The new directory may already exist and belong to etcd's user, who could put a link where the
    copy is written."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:
        before, after = tmp_path / "before", Path(other_disk) / "after"
        (before / "member").mkdir(parents=True)
        (before / "member" / "db").write_text("kept")
        after.mkdir()
        for each in (before, before / "member", before / "member" / "db", after):
            give_to_nobody(each)
        noting = f'cp() {{ stat -c "%U %a" {after}; command cp "$@"; }}\n'
        words = [
            "sh",
            "-c",
            NO_CHECK + noting + MOVE_DATA,
            "sh",
            str(before),
            str(after),
            "aside",
            "nobody",
        ]
        assert (
            subprocess.run(words, capture_output=True, text=True, check=True).stdout == "root 700\n"
        )
        assert (after / "member" / "db").read_text() == "kept" and [
            each.name for each in after.iterdir()
        ] == ["member"]
        assert {
            each.stat().st_uid for each in (after, after / "member", after / "member" / "db")
        } == {NOBODY}
        assert (before / "member.aside" / "db").exists()


@pytest.mark.parametrize("left", ["link", "directory"])
async def test_a_file_of_a_program_is_written_whatever_lies_in_its_folder(
    tmp_path: Path, left: str
) -> None:
    """The folder may belong to the program's user, who could create a link or a directory with the
    name of the temporary file."""
    other, folder = tmp_path / "other", tmp_path / "program"
    other.mkdir()
    (other / "new").write_text("untouched")
    folder.mkdir()
    unfinished, settings = folder / ".config.yml.etcdpilot-new", folder / "config.yml"
    unfinished.symlink_to(other) if left == "link" else shutil.copytree(other, unfinished)
    settings.write_text("old")
    settings.chmod(0o640)
    ssh = Ssh("", 22, "", HostKeys.STRICT, "")
    program = ConsumerSpec("p", Program.OTHER, "", ssh, "", str(settings), "", str(folder))
    host = ConsumerHost(program, ThisMachine("p"))
    await host.write([FileToWrite(str(settings), 0o644, "", b"new\n")])
    assert settings.read_text() == "new\n" and settings.stat().st_mode & 0o7777 == 0o640
    assert (other / "new").read_text() == "untouched"
    assert [each.name for each in folder.iterdir()] == ["config.yml"]


@as_root
async def test_a_private_file_of_root_is_not_read_through_a_link_of_a_programs_user(
    tmp_path: Path,
) -> None:
    """Otherwise, etcdpilot would write its text, with the new endpoints, into a file that this user
    can read."""
    secret, theirs, own = tmp_path / "secret", tmp_path / "theirs", tmp_path / "own"
    secret.write_text("of root")
    for folder, owner in ((theirs, NOBODY), (own, 0)):
        folder.mkdir()
        (folder / "config.yml").symlink_to(secret)
        os.chown(folder, owner, -1)
    ssh = Ssh("", 22, "", HostKeys.STRICT, "")
    program = ConsumerSpec("p", Program.OTHER, "", ssh, "", "", "", str(theirs))
    host = ConsumerHost(program, ThisMachine("p"))
    path = str(own / "config.yml")
    assert [each.text for each in await host.look([path], [path])] == ["of root"]
    path = str(theirs / "config.yml")
    with pytest.raises(HostFailed, match="link"):
        await host.look([path], [path])
