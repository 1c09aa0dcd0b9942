"""The unused end of a WAL file is not transferred, and the copy is still exact."""

import pytest

from etcdpilot.hosts.data_directory.copy_scripts import PIECE, download
from etcdpilot.hosts.foreign.this_machine import LocalMachine


@pytest.mark.parametrize(("end", "is_skipped"), [(b"\0", True), (b"after a hole", False)])
async def test_only_zeros_are_left_on_the_host(tmp_path, end, is_skipped):
    content, sizes = b"entries" + bytes(PIECE) + end, []
    (tmp_path / "0.wal").write_bytes(content)

    async def run(*words):
        output = await LocalMachine().run(*words)
        sizes.append(len(output))
        return output

    await download(run, str(tmp_path / "0.wal"), len(content), tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == content
    assert (sum(sizes) < len(content)) is is_skipped
