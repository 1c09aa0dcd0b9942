"""etcdpilot refuses files that other users of this machine can change."""

from __future__ import annotations

import grp
import os
import shlex
import struct
import subprocess
from copy import replace
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.clusterfile.write import LocalMember, local_file
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.files import permissions
from etcdpilot.files.atomic_writes import ACL
from etcdpilot.files.permissions import find_weakness, is_private_group, require_private
from etcdpilot.files.user_files import read_text
from etcdpilot.hosts.consumer_host import ThisMachine
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import Directory
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.model.spec.users import Login, UserSpec
from etcdpilot.observing.installed.consumer_host_files import look_at_consumer
from etcdpilot.releases import local_binaries
from etcdpilot.releases.binaries import checked_directory
from etcdpilot.releases.etcdctl_program import find_etcdctl
from etcdpilot.releases.local_binaries import HERE, named, on_path
from etcdpilot.rendering.consumer_commands import check_command
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.user_passwords import password_of, password_path, provide_password
from etcdpilot.workflows.clients.etcdctl_run import own_environment
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.timers import jobs
from etcdpilot.workflows.timers.jobs import require_files_of_root
from lab.support.local.commands import Folder
from tests.local.another_user import NOBODY, as_root, give_to_nobody
from tests.support.states import writing
from tests.unit.clusters import cluster


@pytest.fixture
def file(folder: Folder) -> Path:
    """The cluster file of a stopped cluster, at the place where `up` creates it."""
    state = folder.path / ".etcdpilot" / "dev"
    state.mkdir(parents=True, mode=0o700)
    (state / "cluster.yaml").write_text(
        local_file(
            "dev",
            [LocalMember("etcd-0", 12379, 12380)],
            version="3.5.30",
            etcd_dir="/usr/bin",
            tls=False,
        )
    )
    return state / "cluster.yaml"


def remedy_of(said: str, word: str) -> str:
    """The suggested command that begins with `word`."""
    return next(line.strip() for line in said.splitlines() if line.strip().startswith(word))


def test_a_cluster_file_that_everybody_can_change_is_refused_until_the_suggested_command_was_run(
    folder: Folder, file: Path
) -> None:
    folder.run("status", code=1)
    file.chmod(0o666)
    said = folder.run("status", code=3).err
    assert "cluster.yaml is not used, because other users can change it" in said
    subprocess.run(shlex.split(remedy_of(said, "chmod")), check=True)
    folder.run("status", code=1)


def test_a_state_directory_that_everybody_can_change_is_refused(folder: Folder, file: Path) -> None:
    state = folder.path / "state"
    state.mkdir()
    folder.run("--state", "state", "status", code=1)
    state.chmod(0o777)
    assert f"chmod go-w {state}" in folder.run("--state", "state", "status", code=3).err
    state.chmod(0o1777)  # like /tmp, where every user can create files
    assert "directory of your own" in folder.run("--state", "state", "status", code=3).err


def test_a_local_cluster_whose_programs_or_data_others_can_change_is_refused(
    folder: Folder, file: Path
) -> None:
    programs = folder.path / "programs"
    programs.mkdir(mode=0o755)
    for name in ("etcd", "etcdctl"):
        (programs / name).touch(0o755)
    file.write_text(file.read_text().replace("/usr/bin", str(programs)))
    folder.run("status", code=1)
    (programs / "etcd").chmod(0o777)
    assert f"chmod go-w {programs}/etcd" in folder.run("status", code=3).err
    (programs / "etcd").chmod(0o755)
    members = file.parent / "members"
    members.mkdir()
    members.chmod(0o777)
    assert f"chmod go-w {members}" in folder.run("status", code=3).err


def test_a_parent_directory_in_which_others_can_rename_files_is_refused_unless_it_is_sticky(
    folder: Folder, file: Path
) -> None:
    folder.path.chmod(0o1777)
    folder.run("status", code=1)
    folder.path.chmod(0o777)
    assert f"Every user can write to {folder.path}." in folder.run("status", code=3).err


@as_root
def test_root_does_not_use_the_files_of_an_ordinary_user_unless_that_user_typed_sudo(
    folder: Folder, file: Path
) -> None:
    give_to_nobody(folder.path)
    assert (
        f"{folder.path} belongs to the user nobody, but this command runs as root."
        in folder.run("status", code=3).err
    )
    folder.run("status", code=1, env={"SUDO_UID": str(NOBODY)})


@as_root
def test_a_timer_of_root_is_not_made_for_files_that_root_trusts_only_while_sudo_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cluster.yaml").touch()
    give_to_nobody(tmp_path / "cluster.yaml")
    monkeypatch.setenv("SUDO_UID", str(NOBODY))
    assert find_weakness(tmp_path / "cluster.yaml") is None
    chosen = Cluster(tmp_path / "cluster.yaml", cluster(), tmp_path / "state", ())
    with pytest.raises(Refused, match="root does not trust") as refused:
        require_files_of_root(chosen, "upkeep install")
    assert f"chown -R nobody {tmp_path}/state" in refused.value.remedy


@as_root
def test_a_timer_of_root_does_not_run_an_etcdpilot_that_another_user_can_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    chosen = Cluster(tmp_path / "cluster.yaml", cluster(), tmp_path / "state", ())
    code = {"/": 0, "/srv": 0, "/srv/venv": NOBODY}
    monkeypatch.setattr(jobs, "own_code", lambda: code)
    with pytest.raises(Refused, match="nobody can change it") as refused:
        require_files_of_root(chosen, "upkeep install")
    assert refused.value.why == "/srv/venv belongs to nobody."
    code["/srv/venv"] = 0
    require_files_of_root(chosen, "upkeep install")


@as_root
def test_a_link_of_another_user_is_not_followed(folder: Folder, file: Path) -> None:
    folder.path.chmod(0o1777)
    link = folder.path / "link"
    link.symlink_to(file)
    folder.run("-f", "link", "--state", "state", "status", code=1)
    os.chown(link, NOBODY, -1, follow_symlinks=False)
    assert (
        "link belongs to the user nobody"
        in folder.run("-f", "link", "--state", "state", "status", code=3).err
    )


def test_a_directory_that_the_user_calls_safe_is_used(folder: Folder, file: Path) -> None:
    file.chmod(0o666)
    said = folder.run("status", code=3).err
    name, _, value = remedy_of(said, "export").removeprefix("export ").partition("=")
    folder.run("status", code=1, env={name: value})


@as_root
def test_a_group_may_write_only_if_it_is_the_users_own_and_nobody_else_is_in_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tmp_path.chmod(0o775)
    is_private_group.cache_clear()
    assert find_weakness(tmp_path) is None
    os.chown(tmp_path, -1, grp.getgrnam("nogroup").gr_gid)
    found = find_weakness(tmp_path)
    assert found is not None and f"chmod g-w {tmp_path}" in str(found.remedy)
    os.chown(tmp_path, -1, 0)
    monkeypatch.setattr(
        grp, "getgrgid", lambda number: grp.struct_group(("root", "x", number, ["daemon"]))
    )
    is_private_group.cache_clear()
    assert find_weakness(tmp_path) is not None
    monkeypatch.undo()
    is_private_group.cache_clear()


@pytest.mark.parametrize(
    ("tag", "rights"), [(2, 6), (8, 6), (2, 4)], ids=["user", "group", "reader"]
)
def test_an_acl_counts_like_the_mode(tmp_path: Path, tag: int, rights: int) -> None:
    secret = tmp_path / "password"
    secret.touch()
    entries = sorted([(1, 6, -1), (4, 0, -1), (tag, rights, NOBODY), (16, 6, -1), (32, 0, -1)])
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *each) for each in entries)
    try:
        os.setxattr(secret, ACL, acl)
    except AttributeError, OSError:
        pytest.skip("this file system has no POSIX ACLs")
    with pytest.raises(SpecError, match="can change" if rights == 6 else "can read"):
        require_private(secret, "the password")
    if weakness := find_weakness(secret):
        subprocess.run(shlex.split(remedy_of(str(weakness.remedy), "chmod")), check=True)
    assert find_weakness(secret) is None


def test_a_saved_plan_that_others_can_change_is_not_applied(folder: Folder, file: Path) -> None:
    folder.run("plan", "--out", "plan.json", code=None)
    plan = folder.path / "plan.json"
    before = file.read_text()
    file.write_text(f"{before}# changed\n")
    assert "the cluster file has changed" in folder.run("apply", "plan.json", code=4).err
    file.write_text(before)
    plan.chmod(0o666)
    assert f"The plan {plan.name} is not used" in folder.run("apply", "plan.json", code=3).err


def test_the_cache_of_cluster_files_is_not_used_if_others_can_change_it(
    folder: Folder, file: Path
) -> None:
    folder.run("status", "-o", "json", code=1)
    (kept,) = (folder.path / "cache" / "etcdpilot" / "loaded").iterdir()
    kept.write_bytes(kept.read_bytes().replace(b"etcd-0", b"poison"))
    assert "poison" in folder.run("status", "-o", "json", code=1).out  # so the cache is used
    kept.chmod(0o666)
    assert "poison" not in folder.run("status", "-o", "json", code=1).out


def test_programs_in_the_current_directory_or_that_others_can_change_are_not_run_for_their_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ours, theirs, here = (tmp_path / name for name in ("ours", "theirs", "here"))
    for directory in (theirs, here, ours):
        directory.mkdir()
        (directory / "etcd").write_text(
            f"#!/bin/sh\ntouch {tmp_path}/ran-{directory.name}\necho etcd Version: 3.5.30\n"
        )
        (directory / "etcd").chmod(0o755)
    theirs.chmod(0o777)
    monkeypatch.chdir(here)
    # The programs of this test are scripts, which are usually ignored.
    monkeypatch.setattr(local_binaries, "is_script", lambda path: False)
    monkeypatch.setenv("PATH", f".::{theirs}:{ours}:{os.environ['PATH']}")
    assert [found.directory for found in on_path()] == [ours]
    assert sorted(path.name for path in tmp_path.glob("ran-*")) == ["ran-ours"]
    with pytest.raises(Refused, match="is not used, because other users can change it"):
        named(str(theirs))


def test_a_program_that_others_can_change_is_refused_also_where_its_directory_is_closed_to_them(
    tmp_path: Path,
) -> None:
    for name in ("etcd", "etcdctl", "etcdutl"):
        (tmp_path / name).write_text("#!/bin/sh\necho etcd Version: 3.5.30\n")
        (tmp_path / name).chmod(0o755)
    version = Version.parse("3.5.30")
    assert checked_directory(tmp_path, version, HERE) == named(str(tmp_path)).directory == tmp_path
    (tmp_path / "etcdctl").chmod(0o777)
    for use in (lambda: checked_directory(tmp_path, version, HERE), lambda: named(str(tmp_path))):
        with pytest.raises(Refused, match=f"The program {tmp_path}/etcdctl is not used"):
            use()
    mine = replace(cluster(), source=Directory(str(tmp_path)))
    try:
        assert find_etcdctl(mine) != str(tmp_path / "etcdctl")
    except SpecError:
        pass  # there is no other one on this machine


@as_root
def test_a_file_that_is_missing_during_the_permission_check_is_not_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tmp_path.chmod(0o1777)
    file, away = tmp_path / "cluster.yaml", tmp_path / "away"
    away.write_text("theirs")
    give_to_nobody(away)
    judged = permissions.find_weakness

    def find_and_bring_back(*arguments: Any, **options: Any) -> Any:
        try:
            return judged(*arguments, **options)
        finally:
            away.rename(file)

    monkeypatch.setattr(permissions, "find_weakness", find_and_bring_back)
    with pytest.raises(SpecError, match="cannot be read"):
        read_text(file)
    assert file.exists()


def test_a_state_directory_in_tmp_is_made_before_anything_is_read_from_it(tmp_path: Path) -> None:
    """Otherwise, another user could create it there right after etcdpilot has found that it is
    missing."""
    tmp_path.chmod(0o1777)
    StateFolder(tmp_path / "state" / "dev")
    assert (tmp_path / "state").stat().st_mode & 0o777 == 0o700
    tmp_path.chmod(0o755)
    StateFolder(tmp_path / "other")
    assert not (tmp_path / "other").exists()


@as_root
def test_programs_that_are_missing_during_the_permission_check_are_not_trusted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tmp_path.chmod(0o1777)
    for name in ("etcd", "etcdctl"):
        (tmp_path / "theirs").mkdir(exist_ok=True)
        (tmp_path / "theirs" / name).touch()
    give_to_nobody(tmp_path / "theirs")
    judged = permissions.find_weakness

    def find_while_away(*arguments: Any, **options: Any) -> Any:
        (tmp_path / "theirs").rename(tmp_path / "away")
        try:
            return judged(*arguments, **options)
        finally:
            (tmp_path / "away").rename(tmp_path / "theirs")

    monkeypatch.setattr(permissions, "find_weakness", find_while_away)
    assert not permissions.is_trusted(tmp_path / "theirs" / "etcd")
    with pytest.raises(FileNotFoundError):
        checked_directory(tmp_path / "theirs", Version.parse("3.5.30"), HERE)


def test_a_path_that_ends_in_two_dots_exists(tmp_path: Path) -> None:
    (tmp_path / "below").mkdir()
    (tmp_path / "below" / "back").symlink_to("..")
    (tmp_path / "here").symlink_to(".")
    for path in (
        tmp_path / "below" / "..",
        tmp_path / "below" / "back",
        tmp_path / "here",
        tmp_path,
        Path("/"),
    ):
        assert find_weakness(path, there=True) is None
    with pytest.raises(FileNotFoundError):
        find_weakness(tmp_path / "nothing", there=True)


def test_a_check_loads_no_modules_from_the_present_directory(tmp_path: Path) -> None:
    """For example, root may run it in /tmp, where every user can create files."""
    (tmp_path / "json.py").write_text("open('loaded', 'w')")
    ssh = Ssh("", 22, "", HostKeys.STRICT, "")
    patroni = ConsumerSpec("p", Program.PATRONI, "", ssh, "p", "", "", "")
    command = check_command(patroni, "restapi: {listen: '127.0.0.1:1'}")
    done = subprocess.run(["sh", "-c", command], cwd=tmp_path, capture_output=True, text=True)
    assert "Patroni does not answer" in done.stderr
    assert not (tmp_path / "loaded").exists()


@as_root
async def test_a_template_that_another_user_can_change_is_not_used(tmp_path: Path) -> None:
    """Otherwise, this user could choose what root writes into a file on the host, such as a
    unit."""
    template = tmp_path / "template"
    template.write_text("{{.Servers}}")
    ssh = Ssh("", 22, "", HostKeys.STRICT, "")
    program = ConsumerSpec(
        "p", Program.OTHER, "", ssh, "p", str(tmp_path / "file"), str(template), str(tmp_path)
    )
    assert isinstance(await look_at_consumer(program), Known)
    give_to_nobody(template)
    found = await look_at_consumer(program)
    assert isinstance(found, Unknown) and "other users can change it" in found.why


def test_a_password_that_other_users_can_read_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("s3cret\n")
    external = ClusterOptions(("127.0.0.1:1",), user="jo", password_file=str(file))
    file.chmod(0o600)
    assert external.login() == ("jo", "s3cret")
    file.chmod(0o644)
    with pytest.raises(SpecError, match="Other users can read the password of jo"):
        external.login()


def test_a_password_of_a_user_of_etcd_must_be_private_too_and_is_never_shared(
    tmp_path: Path,
) -> None:
    file = tmp_path / "password"
    file.write_text("s3cret\n")
    file.chmod(0o644)
    with pytest.raises(SpecError, match="Other users can read the password of jo"):
        password_of(StateFolder(tmp_path), UserSpec("jo", (), Login.PASSWORD, str(file)))
    users = [UserSpec(name, (), Login.PASSWORD) for name in ("a/b", "a_b", "root", "Root")]
    assert len({provide_password(writing(tmp_path), user) for user in users}) == 4
    # Also if the file system ignores case, as on macOS.
    assert len({password_path(tmp_path, user).name.lower() for user in users}) == 4


@as_root
def test_root_takes_no_password_from_a_file_of_another_user(tmp_path: Path) -> None:
    """That user would know the password, and could choose it."""
    file = tmp_path / "password"
    file.write_text("s3cret\n")
    file.chmod(0o600)
    user = UserSpec("jo", (), Login.PASSWORD, str(file))
    assert password_of(StateFolder(tmp_path), user) == "s3cret"
    give_to_nobody(file)
    with pytest.raises(SpecError, match="Other users can change the password of jo"):
        password_of(StateFolder(tmp_path), user)


async def test_passphrases_are_not_passed_on_to_other_programs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("ETCDPILOT_PASSPHRASE", "s3cret")
    assert b"s3cret" not in await ThisMachine("p").run("looking", "env")
    assert "s3cret" not in own_environment().values()
