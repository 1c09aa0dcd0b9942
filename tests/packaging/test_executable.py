"""The executable in dist/ behaves like the installed program."""

import os
import platform
import shutil
import signal
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from etcdpilot.cli.main import main
from lab.support.paths import ROOT
from release.executable import GLIBC, unmet_needs

pytestmark = pytest.mark.timeout(900)
NURSERY = ("-W", "ignore", "-m", "etcdpilot.features.operator.workers")


@pytest.fixture(scope="module")
def single():
    (archive,) = (ROOT / "dist").glob("*-linux-*.tar.gz")
    return Path(str(archive).removesuffix(".tar.gz"))


@pytest.fixture(scope="module")
def unpacked(single, tmp_path_factory):
    folder = tmp_path_factory.mktemp("unpacked")
    with tarfile.open(f"{single}.tar.gz") as archive:
        assert {each.uid for each in archive} == {0}
        archive.extractall(folder, filter="data")
    return folder / "etcdpilot/etcdpilot"


def run(*words, **how):
    return subprocess.run(words, capture_output=True, text=True, input="", **how)


def with_etcdctl(folder, script):
    """Return the variables with which `ctl` becomes this script."""
    (folder / "etcdctl").write_text(script)
    (folder / "etcdctl").chmod(0o755)
    places = dict.fromkeys(("PATH", "HOME", "TMPDIR"), str(folder))
    return places | {"ETCDCTL_ENDPOINTS": "http://127.0.0.1:1"}


def test_every_command_and_every_data_file_is_packed(unpacked):
    for name in main.list_commands(None):
        done = run(unpacked, name, "--help")
        assert done.returncode == 0, done.stderr
    for pattern in ("*.toml", "*.txt", "dashboard/files/*"):
        for path in (ROOT / "src").rglob(pattern):
            assert (unpacked.parent / "_internal" / path.relative_to(ROOT / "src")).exists()


def test_the_nursery_of_the_operator_imports_its_modules_and_ends_with_its_input(unpacked):
    done = run(unpacked, *NURSERY, start_new_session=True)
    assert (done.returncode, done.stderr) == (-signal.SIGKILL, "")


@pytest.mark.parametrize("own", [{}, {"LD_LIBRARY_PATH": "/opt/own"}])
def test_children_get_the_library_path_of_the_user(single, unpacked, tmp_path, own):
    variables = own | with_etcdctl(tmp_path, "#!/bin/sh\n/usr/bin/env\nexit 7\n")
    for program in (single, unpacked):
        done = run(program, "ctl", "version", env=variables, cwd=tmp_path)
        assert done.returncode == 7, done.stderr
        seen = [x.split("=") for x in done.stdout.split() if x.startswith(("LD_", "_PYI"))]
        assert dict(seen) == own


COUNTER = """#!{python}
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
print("ready", flush=True)
signal.sigwait([signal.SIGINT])
print("twice" if signal.sigtimedwait([signal.SIGINT], 1) else "once")
"""


@pytest.mark.parametrize(
    ("send", "number", "said"),
    [(os.killpg, signal.SIGINT, "once\n"), (os.kill, signal.SIGINT, "once\n"), (os.kill, 9, "")],
)
def test_a_signal_reaches_the_command_once(single, tmp_path, send, number, said):
    variables = with_etcdctl(tmp_path, COUNTER.format(python=sys.executable))
    how = {"stdout": subprocess.PIPE, "text": True, "start_new_session": True}
    process = subprocess.Popen([single, "ctl", "version"], env=variables, cwd=tmp_path, **how)
    assert process.stdout.readline() == "ready\n"
    send(process.pid, number)
    assert process.communicate(timeout=120)[0] == said


def test_a_missing_library_and_a_newer_glibc_would_fail_the_build(unpacked, tmp_path, monkeypatch):
    (tmp_path / "libssl.so.3").symlink_to(unpacked.parent / "_internal/libssl.so.3")
    assert list(unmet_needs(tmp_path)) == ["libssl.so.3 needs libcrypto.so.3"]
    monkeypatch.setattr("release.executable.GLIBC", 1)
    assert any("GLIBC_2." in each for each in unmet_needs(tmp_path))


@pytest.mark.skipif(os.geteuid() != 0, reason="chroot needs root")
def test_it_runs_with_nothing_but_the_oldest_glibc_and_zlib(single, unpacked, tmp_path):
    processor = platform.machine().removeprefix("x86_")
    create = ("micromamba", "create", "--yes", "--channel", "conda-forge", "--prefix")
    run(*create, tmp_path / "glibc", f"sysroot_linux-{processor}=2.{GLIBC}", check=True)
    (root,) = tmp_path.glob("glibc/*/sysroot")
    for name in ("dev", "proc", "tmp"):
        (root / name).mkdir()
    (root / "dev/urandom").write_bytes(os.urandom(4096))
    shutil.copy(single, root / "etcdpilot")
    shutil.copy(unpacked.parent / "_internal/libz.so.1", root / "lib64")
    inside = ("unshare", "--net", "--pid", "--fork", "--mount-proc", f"--root={root}")
    done = run(*inside, "/etcdpilot", "doctor", "--endpoints", "http://127.0.0.1:1")
    assert done.returncode == 1 and "CRITICAL" in done.stdout, done.stdout + done.stderr
