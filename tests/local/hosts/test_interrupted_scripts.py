"""Scripts that hosts run: what they leave after a lost connection, a full disk or a power cut, and
what the next run does with it."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from etcdpilot.hosts.data_directory import own_data
from etcdpilot.hosts.data_directory.data_state import look_at_data
from etcdpilot.hosts.lock_on_host import NO_CHECK
from etcdpilot.hosts.scripts import uninstall, write_files
from etcdpilot.hosts.scripts.uninstall import FREE, Installation
from etcdpilot.hosts.scripts.write_files import KEEP_ORIGINALS, MOVE_ASIDE, WRITE
from etcdpilot.hosts.setup.install_etcd import FINISH, RECEIVE
from etcdpilot.model.spec.host_files import FileToWrite
from tests.local.another_user import as_root

OURS, THEIRS = "# Written by etcdpilot\n", "[Service]\nExecStart=/usr/bin/etcd\n"
WITHOUT_SYSTEMD = 'systemctl() { [ "$*" != "$refused" ]; }\n'


def run(script: str, *arguments: object, sent: bytes = b"") -> str:
    """What the script writes to stderr."""
    words = ["sh", "-c", NO_CHECK + script, "sh", *map(str, arguments)]
    return subprocess.run(words, input=sent, capture_output=True, check=False).stderr.decode()


@pytest.fixture
def units(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder in the place of /etc/systemd/system."""
    folder = tmp_path / "units"
    folder.mkdir()
    for module in (write_files, uninstall):
        monkeypatch.setattr(module, "UNITS", str(folder))
    return folder


def on(units: Path, script: str, refused: str = "") -> str:
    script = script.replace("/etc/systemd/system", str(units))
    return f"refused='{refused}'\n{WITHOUT_SYSTEMD}{script}"


def texts(folder: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in folder.rglob("*") if path.is_file()}


def test_units_and_settings_of_others_are_kept_each_time_they_are_written_again(
    units: Path,
) -> None:
    """For example by Ansible, or because a member that did not start got its old unit back."""
    unit, setting = units / "etcd.service", units / "etcd.service.d" / "a.conf"
    setting.parent.mkdir()
    new = [FileToWrite(str(unit), 0o644, "root", OURS.encode())]
    for number in (1, 2):
        unit.write_text(f"{THEIRS}# {number}")
        setting.write_text(f"ExecStart=/bin/etcd{number}")
        sent = b"".join(write_files.stream(new))
        assert run(on(units, WRITE), *write_files.arguments(new, ""), sent=sent) == ""
    assert texts(units) == {
        "etcd.service": OURS,
        "etcd.service.before-etcdpilot": f"{THEIRS}# 2",
        "etcd.service.before-etcdpilot.~1~": f"{THEIRS}# 1",
        "a.conf.before-etcdpilot": "ExecStart=/bin/etcd2",
        "a.conf.before-etcdpilot.~1~": "ExecStart=/bin/etcd1",
    }


def test_a_repeated_destroy_keeps_the_unit_that_the_first_one_has_restored(
    units: Path, tmp_path: Path
) -> None:
    own, marker = units / "etcd.service", tmp_path / "marker"
    own.write_text(OURS)
    (units / "etcd.service.before-etcdpilot").write_text(THEIRS)
    marker.touch()
    folders = (str(tmp_path / "bin"), str(tmp_path / "lib"))
    installed = Installation("etcd", "backup", *folders, str(marker), (str(own), str(marker)))
    arguments = installed.arguments
    run(on(units, FREE, refused="daemon-reload"), *arguments)
    assert marker.exists()
    assert run(on(units, FREE), *arguments) == "" and not marker.exists()
    assert texts(units) == {"etcd.service": THEIRS}


def test_destroy_removes_a_unit_that_only_etcdpilot_has_written(
    units: Path, tmp_path: Path
) -> None:
    own = units / "etcd.service"
    own.write_text(OURS)
    installed = Installation("etcd", "backup", "/bin", "/lib", str(tmp_path / "m"), (str(own),))
    assert run(on(units, FREE), *installed.arguments) == "" and not texts(units)


def test_programs_that_do_not_fit_on_the_disk_take_no_space_there(tmp_path: Path) -> None:
    (tmp_path / "etcdctl").write_text("complete")
    full = 'cat() { command cat "$@"; return 1; }\n'
    run(full + RECEIVE, tmp_path / "etcd", 4, sent=b"part")
    assert not texts(tmp_path)


@pytest.fixture
def finish(tmp_path: Path) -> Callable[[str], str]:
    """Installs a program that says that it is etcd 3.5.30, as the given version."""

    def install(version: str) -> str:
        folder = tmp_path / "etcd"
        new = folder.with_name("etcd.new")
        new.mkdir(exist_ok=True)
        (new / "etcd").write_text("#!/bin/sh\necho etcd Version: 3.5.30\n")
        (new / "etcd").chmod(0o755)
        return run(FINISH, folder, tmp_path / "bin", "new manifest", version, "etcd")

    return install


def test_programs_of_a_version_that_only_begins_alike_are_not_installed(
    finish: Callable[[str], str],
) -> None:
    assert "has another version" in finish("3.5.3")
    assert finish("3.5.30") == ""


def test_programs_are_replaced_although_a_power_cut_has_left_older_ones(
    finish: Callable[[str], str], tmp_path: Path
) -> None:
    for name in ("etcd", "etcd.old"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "etcd").touch()
    assert finish("3.5.30") == ""
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bin", "etcd"]


@as_root
def test_a_restore_that_loses_its_connection_leaves_no_part_of_the_snapshot(
    tmp_path: Path,
) -> None:
    arguments = (f"{tmp_path}/data", "", "root", "", "", "9", "mark")
    words = ["sh", "-c", NO_CHECK + own_data.OWN_PLACES + own_data.RECEIVE, "sh", *arguments]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as restoring:
        assert restoring.stdin is not None and restoring.stderr is not None
        restoring.stderr.close()
        restoring.stdin.write(b"part")
        restoring.stdin.close()
    assert restoring.returncode and not list(tmp_path.iterdir())


def test_a_repeated_renaming_of_data_says_where_the_data_is(tmp_path: Path) -> None:
    """The answer to the first one may have been lost."""
    data = tmp_path / "data"
    data.mkdir()
    words = ["sh", "-c", MOVE_ASIDE, "sh", str(data), "aside"]
    printed = [subprocess.run(words, capture_output=True, check=True).stdout for _ in range(2)]
    assert printed == [f"{data}.aside".encode()] * 2


@pytest.mark.parametrize("kind", ["link", "home"])
def test_a_link_or_a_home_keeps_its_name_when_its_data_is_set_aside(tmp_path: Path, kind) -> None:
    data = tmp_path / "data"
    real = tmp_path / "volume" if kind == "link" else data
    (real / "member").mkdir(parents=True)
    if kind == "link":
        data.symlink_to(real)
    else:
        (data / ".bashrc").touch()
    words = ["sh", "-c", MOVE_ASIDE, "sh", str(data), "aside"]
    printed = [subprocess.run(words, capture_output=True, check=True).stdout for _ in range(2)]
    assert printed == [f"{data}/member.aside".encode()] * 2
    assert (real / "member.aside").is_dir() and not look_at_data(data).foreign


def test_a_repeated_takeover_keeps_the_original_and_destroy_puts_it_back(units: Path) -> None:
    unit, key = units / "etcd.service", units / "server.key"
    unit.write_text(THEIRS)
    key.write_text("theirs")
    new = [FileToWrite(str(key), 0o600, "root", b"ours")]
    for _ in range(2):
        assert run(KEEP_ORIGINALS, unit, key, units / "missing") == ""
        assert (
            run(WRITE, *write_files.arguments(new, ""), sent=b"".join(write_files.stream(new)))
            == ""
        )
    assert texts(units) == {
        unit.name: THEIRS,
        key.name: "ours",
        "server.key.before-etcdpilot": "theirs",
    }
    installed = Installation(
        "etcd", "backup", f"{units}/bin", f"{units}/lib", f"{units}/m", (str(key),)
    )
    for _ in range(2):
        assert run(on(units, FREE), *installed.arguments) == "" and key.read_text() == "theirs"
