"""A log past the limit is refused before its first line is parsed."""

import gzip
import subprocess
from copy import replace
from types import SimpleNamespace

import pytest

from etcdpilot.files import log_files
from etcdpilot.model.inputs import LOG_FILE, MIB

LINE = b"a" * 1023 + b"\n"


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(log_files, "LOG_FILE", replace(LOG_FILE, largest=MIB))
    monkeypatch.setattr(log_files, "IN_MEMORY", MIB // 2)


def lines_of(path, *, piped):
    if not piped:
        yield from log_files.read_log(path)
        return
    with subprocess.Popen(["cat", path], stdout=subprocess.PIPE) as cat:
        yield from log_files.read_log(f"/dev/fd/{cat.stdout.fileno()}")


@pytest.mark.parametrize("piped", [False, True])
@pytest.mark.parametrize("saved", [bytes, gzip.compress])
def test_the_limit_is_that_of_the_text(tmp_path, saved, piped):
    (path := tmp_path / "log").write_bytes(saved(LINE * 1024))
    assert len(list(lines_of(path, piped=piped))) == 1024
    path.write_bytes(saved(LINE * 1025))
    with pytest.raises(log_files.LogTooLarge, match="1 MiB") as caught:
        next(lines_of(path, piped=piped))
    advice = str(caught.value.remedy)
    assert "tail -c" in advice and ("gzip -dc" in advice) == (saved is not bytes)
    assert (str(path) in advice) != piped


def test_a_device_without_an_end_is_refused():
    with pytest.raises(log_files.LogTooLarge):
        next(log_files.read_log("/dev/zero"))


def test_a_pipe_is_read_whole_on_a_full_disk(tmp_path, monkeypatch):
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=0))
    monkeypatch.delattr("tempfile.TemporaryFile")
    (path := tmp_path / "log").write_bytes(LINE * 1000)
    assert len(list(lines_of(path, piped=True))) == 1000
