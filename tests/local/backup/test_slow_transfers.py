"""Transfers last as long as there is progress, continue after a broken connection, and fail when
they stall."""

from __future__ import annotations

import random
import threading
import time
from contextlib import suppress
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from etcdpilot.backups import object_store
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import ObjectStoreOptions
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.model.errors import SpecError
from etcdpilot.releases import downloads
from etcdpilot.releases.timeouts import Patience, patient, run_program, size_of
from lab.support.extent import only_long

pytest.importorskip("obstore")
pytestmark = pytest.mark.local
CONTENT = random.Random(1).randbytes(3 << 20)
PIECE = 1 << 16


class Server(ThreadingHTTPServer):
    """Serves one file, and accepts uploads in parts as S3 does.

    `pause`: seconds for each piece. `breaks`: the offsets at which a connection ends, each once.
    `silences`: the same, but the connection stays open. `stalls_at`: where every answer stops.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.pause, self.breaks, self.silences, self.stalls_at = 0.0, set(), set(), None
        self.knows_ranges, self.etags = True, iter(lambda: '"same"', None)
        self.starts, self.parts, self.stored = [], {}, None
        self.ended = threading.Event()


class Handler(BaseHTTPRequestHandler):
    server: Server

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(OSError):  # the client has given up
            super().handle()

    def answer(self, status: int, body: str = "", **headers: str) -> None:
        self.send_response(status)
        for name, value in ({"Content_Length": len(body)} | headers).items():
            self.send_header(name.replace("_", "-"), str(value))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_GET(self):
        server, size, etag = self.server, len(CONTENT), next(self.server.etags)
        if self.headers.get("If-Match", etag) != etag:
            return self.answer(412)
        asked = self.headers.get("Range", "") if server.knows_ranges else ""
        start = int(asked.removeprefix("bytes=").partition("-")[0] or 0)
        server.starts.append(start)
        self.answer(
            206 if asked else 200,
            Content_Length=size - start,
            ETag=etag,
            Last_Modified=self.date_time_string(0),
            **({"Content_Range": f"bytes {start}-{size - 1}/{size}"} if asked else {}),
        )
        while start < size:
            if start in server.breaks:
                return server.breaks.remove(start)
            if start in server.silences or start == server.stalls_at:
                server.silences.discard(start)
                return server.ended.wait(120)
            end = start - start % PIECE + PIECE
            self.wfile.write(CONTENT[start:end])
            start = end
            time.sleep(server.pause)

    def do_HEAD(self):
        self.answer(404)

    def do_DELETE(self):
        self.answer(204)

    def do_PUT(self):
        if self.server.stalls_at is not None:
            return self.server.ended.wait(120)
        body = self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(self.server.pause * len(body) / PIECE)
        self.server.parts[int(parse_qs(urlsplit(self.path).query)["partNumber"][0])] = body
        return self.answer(200, ETag='"part"')

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "uploadId" in self.path:
            self.server.stored = b"".join(part for _, part in sorted(self.server.parts.items()))
        self.answer(200, '<Result><UploadId>1</UploadId><ETag>"whole"</ETag></Result>')


@pytest.fixture
def server():
    with Server() as running:
        threading.Thread(target=running.serve_forever, args=(0.01,)).start()
        yield running
        running.ended.set()
        running.shutdown()


def store_at(server: Server) -> ObjectStore:
    return ObjectStore("backups", "", ObjectStoreOptions(server.url, "us-east-1", "key", "secret"))


async def download(server: Server) -> bytes:
    return b"".join([piece async for piece in store_at(server).get("prod/a.db")])


async def test_a_backup_is_downloaded_although_it_takes_longer_than_any_limit(server, monkeypatch):
    monkeypatch.setattr(object_store, "ONE_REQUEST_WITHIN", timedelta(seconds=0.5))
    monkeypatch.setattr(object_store, "STALLED_SECONDS", 4)
    server.pause = 0.1
    assert await download(server) == CONTENT
    assert server.starts == [0]


async def test_a_download_continues_after_broken_and_silent_connections(server, monkeypatch):
    monkeypatch.setattr(object_store, "RECONNECT_SECONDS", 1)
    server.breaks = {number * PIECE for number in range(2, 14, 2)}
    server.silences = {30 * PIECE}
    assert await download(server) == CONTENT
    assert 30 * PIECE in server.starts


async def test_a_stalled_download_fails_and_says_where(server, monkeypatch):
    monkeypatch.setattr(object_store, "STALLED_SECONDS", 3)
    server.stalls_at = PIECE
    with pytest.raises(StoreFailed, match=f"stalled after {PIECE} of {len(CONTENT)} bytes"):
        await download(server)


async def test_pieces_of_two_files_are_never_joined(server, monkeypatch):
    monkeypatch.setattr(object_store, "RECONNECT_SECONDS", 1)
    server.silences, server.etags = {PIECE}, iter(f'"{number}"' for number in range(100))
    with pytest.raises(StoreFailed, match="replaced while it was read"):
        await download(server)


@only_long
async def test_an_upload_succeeds_on_a_slow_line_and_fails_on_a_stalled_one(
    server, monkeypatch, tmp_path: Path
):
    monkeypatch.setattr(object_store, "ONE_REQUEST_WITHIN", timedelta(seconds=2))
    (tmp_path / "a.db").write_bytes(CONTENT)
    server.pause = 0.05
    await store_at(server).put_file("prod/a.db", tmp_path / "a.db")
    assert server.stored == CONTENT
    monkeypatch.setattr(object_store, "SLOW_PART_WITHIN", timedelta(seconds=0.5))
    server.stalls_at = 0
    with pytest.raises(StoreFailed, match="stalled"):
        await store_at(server).put_file("prod/b.db", tmp_path / "a.db")


@pytest.mark.parametrize("knows_ranges", [True, False])
def test_the_download_of_a_release_continues(server, tmp_path: Path, knows_ranges: bool):
    server.knows_ranges, server.breaks = knows_ranges, {PIECE, 5 * PIECE, 9 * PIECE}
    downloads.fetch(f"{server.url}/etcd.tar.gz", tmp_path / "archive", patient())
    assert (tmp_path / "archive").read_bytes() == CONTENT
    assert server.starts[-1] == (9 * PIECE if knows_ranges else 0)


def test_a_stalled_download_of_a_release_fails(server, tmp_path: Path, monkeypatch):
    monkeypatch.setattr(downloads, "SECONDS", 1)
    monkeypatch.setattr(downloads, "PAUSE_SECONDS", 0)
    server.stalls_at = PIECE
    with pytest.raises(SpecError, match=f"after {PIECE} of {len(CONTENT)} bytes: no data arrived"):
        downloads.fetch(f"{server.url}/etcd.tar.gz", tmp_path / "archive", patient())


def test_a_package_manager_may_run_while_it_receives(tmp_path: Path):
    def run(script: str, timeout: float):
        return run_program(
            ["sh", "-c", script], tmp_path, timeout=timeout, received=lambda: size_of(tmp_path)
        )

    assert run("for n in $(seq 35); do echo >>package; sleep 0.1; done", 3).returncode == 0
    with pytest.raises(TimeoutError, match="received nothing more"):
        run("exec sleep 60", 0.3)


def test_a_redirect_is_an_answer_although_the_second_host_is_slow(tmp_path: Path):
    class Redirecting(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_first = self.path == "/release"
            time.sleep(0 if is_first else 3)
            self.send_response(302 if is_first else 200)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(b"" if is_first else b"archive")

    with ThreadingHTTPServer(("127.0.0.1", 0), Redirecting) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}/release"
        downloads.fetch(address, tmp_path / "archive", Patience(each=2.5))
        server.shutdown()
    assert (tmp_path / "archive").read_bytes() == b"archive"
