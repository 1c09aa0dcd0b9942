"""Backups in an object store, and its failures."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from etcdpilot.backups.catalogue import fetched, keep_backup
from etcdpilot.backups.stale_uploads import stale_uploads
from etcdpilot.backups.store_interface import NotThere, StoreFailed, read_all
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.workflows.backup import prune
from lab.support.local.raw_etcd import free_ports
from lab.support.local.s3_server import S3Server
from tests.local.backup_stores.saving import BIG, manifest_of, needs_s3


@needs_s3
async def test_wrong_credentials_are_said_to_be_wrong(s3: S3Server, big: Path) -> None:
    wrong = s3.store("backups", secret="not the secret")
    for attempt in (
        wrong.put("prod/a.json", b"x"),
        wrong.put_file("prod/a.db", big),
        wrong.list(),
        wrong.require_usable(),
    ):
        with pytest.raises(StoreFailed, match="denies access") as failed:
            await attempt
        assert "not the secret" not in str(failed.value) and "access key" in failed.value.remedy


@needs_s3
async def test_a_missing_bucket_is_said_to_be_missing(s3: S3Server, big: Path) -> None:
    missing = s3.store("no-such-bucket")
    for attempt in (
        missing.put("prod/a.json", b"x"),
        missing.put_file("prod/a.db", big),
        missing.list(),
        missing.require_usable(),
        read_all(missing, "prod/a"),
    ):
        with pytest.raises(NotThere, match="The bucket no-such-bucket does not exist"):
            await attempt


@needs_s3
async def test_a_store_that_does_not_answer_is_said_so_after_a_few_tries(s3: S3Server) -> None:
    silent = s3.store("backups", endpoint=f"http://127.0.0.1:{free_ports(1)[0]}")
    with pytest.raises(StoreFailed, match="Connection refused"):
        await silent.require_usable()


class ProxyWithByteLimit:
    """A proxy to the S3 server. It forwards `after` bytes in total, in both directions together,
    and then aborts all connections."""

    def __init__(self, target: str, after: int) -> None:
        self.host, port = target.removeprefix("http://").split(":")
        self.target_port, self.left = int(port), after

    async def __aenter__(self) -> str:
        (port,) = free_ports(1)
        self.server = await asyncio.start_server(self._serve, "127.0.0.1", port)
        return f"http://127.0.0.1:{port}"

    async def __aexit__(self, *_: object) -> None:
        self.server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            inner, outer = await asyncio.open_connection(self.host, self.target_port)
        except OSError:
            writer.close()
            return
        await asyncio.gather(self._pass(reader, outer, writer), self._pass(inner, writer, outer))

    async def _pass(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, other: asyncio.StreamWriter
    ) -> None:
        try:
            while self.left > 0 and (chunk := await source.read(65536)):
                self.left -= len(chunk)
                sink.write(chunk)
                await sink.drain()
        except OSError:
            pass
        for end in (sink, other):
            if self.left <= 0:
                end.transport.abort()
            else:
                end.close()


@needs_s3
async def test_a_connection_cut_in_the_middle_of_an_upload_leaves_no_backup(
    s3: S3Server, big: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpilot.state.store_patience.PATIENCE_SECONDS", 1)
    async with ProxyWithByteLimit(s3.endpoint, BIG // 2) as endpoint:
        cut = s3.store("backups", "cut-upload", endpoint=endpoint)
        with pytest.raises(StoreFailed):
            await keep_backup(cut, manifest_of(big.read_bytes()), big)
    whole = s3.store("backups", "cut-upload")
    assert await whole.list() == ()
    assert await keep_backup(whole, manifest_of(big.read_bytes()), big)


@needs_s3
async def test_a_connection_cut_in_the_middle_of_a_download_is_never_a_short_file(
    s3: S3Server, big: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpilot.backups.object_store.STALLED_SECONDS", 2)
    await s3.store("backups", "cut-download").put_file("prod/big.db", big)
    async with ProxyWithByteLimit(s3.endpoint, BIG // 2) as endpoint:
        cut = s3.store("backups", "cut-download", endpoint=endpoint)
        with pytest.raises(StoreFailed):
            async with fetched(cut, "prod/big.db"):
                pytest.fail("an incomplete download was accepted")


@needs_s3
def test_an_upload_of_any_size_takes_little_memory(s3: S3Server, tmp_path: Path) -> None:
    """Uploads a sparse file of 300 MB in a new process, and reads the peak memory of that
    process."""
    path = tmp_path / "sparse"
    with path.open("wb") as file:
        file.truncate(300 << 20)
    program = (
        "import asyncio, os, sys; from pathlib import Path; "
        "from etcdpilot.backups.store_urls import open_store; "
        "store = open_store(sys.argv[1]); asyncio.run(store.put_file('prod/x.db', Path(sys.argv[2]))); "
        "print(next(line.split()[1] for line in open('/proc/self/status') if line.startswith('VmHWM')), flush=True); "
        # `etcdpilot` also ends without the clean-up of the interpreter. During that, threads of
        # obstore that still hold Python objects would abort the process.
        "os._exit(0)"
    )
    environment = os.environ | {
        "AWS_ACCESS_KEY_ID": "tester",
        "AWS_SECRET_ACCESS_KEY": "a-secret-of-the-tests",
    }
    url = f"s3://backups/memory?endpoint={s3.endpoint}&region=us-east-1"
    answer = subprocess.run(
        [sys.executable, "-c", program, url, str(path)],
        env=environment,
        capture_output=True,
        check=True,
        timeout=100,
    )
    assert int(answer.stdout) <= 150 * 1024


@needs_s3
async def test_pruning_aborts_only_the_old_uploads_of_its_own_backups(
    seaweed_server: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, ours = seaweed_server.store("backups", "a b/c"), manifest_of(b"x").snapshot_name
    others = {"prod/video.mp4", ours.replace("prod/", "prod2/")}
    for name in (ours, *others):
        begin = store._signed("POST", f"/a%20b/c/{name}?uploads=")
        urlopen(Request(begin, method="POST"), timeout=10).close()

    async def left_by_pruning(*, delete: bool) -> set[str]:
        await prune.prune(store, "prod", RetentionPolicy(last=1), tmp_path, delete=delete)
        with urlopen(store._signed("GET", "?uploads="), timeout=10) as answer:
            listing = answer.read().decode()
        return {name for name in (ours, *others) if name in listing}

    assert await left_by_pruning(delete=True) == {ours, *others}
    monkeypatch.setattr(prune, "LONGEST_UPLOAD", timedelta(minutes=-1))
    assert await left_by_pruning(delete=False) == {ours, *others}
    assert await left_by_pruning(delete=True) == others


@pytest.mark.parametrize("listing", [b"", b"<html>", b"<R><Upload><Key>prod/x</Key></Upload></R>"])
def test_an_unreadable_list_of_uploads_names_none(listing: bytes) -> None:
    assert stale_uploads(listing, "prod/", datetime.now(UTC)) == []
