"""Locks of the kernel on files."""

import errno
import fcntl

import pytest

from etcdpilot.files.file_locks import open_handle, try_lock


def test_readers_share_a_lock_and_keep_a_writer_out_until_they_close(tmp_path):
    path = tmp_path / "lock"
    with open_handle(path) as writer:
        with open_handle(path) as first, open_handle(path) as second:
            assert try_lock(first, shared=True)
            assert try_lock(second, shared=True)
            assert not try_lock(writer, if_supported=True)
        assert try_lock(writer)


def test_a_file_system_without_locks_is_an_error_unless_it_is_accepted(tmp_path, monkeypatch):
    def unsupported(*_):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", unsupported)
    with open_handle(tmp_path / "lock") as handle:
        assert try_lock(handle, if_supported=True)
        with pytest.raises(OSError, match="No locks"):
            try_lock(handle)
