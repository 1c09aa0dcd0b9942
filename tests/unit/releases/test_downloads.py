"""A download survives what servers and proxies do now and then, and names the host that fails."""

import errno
import shutil
import socket
import ssl
import threading
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from time import time
from unittest.mock import Mock
from zipfile import ZipFile

import pytest

from etcdpilot.applying.installing import may_be_packaged
from etcdpilot.files.user_files import digest_of
from etcdpilot.model.edits import BinaryEdit
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import Archive
from etcdpilot.releases import archives, automatic, downloads
from etcdpilot.releases.binaries import replacement_for
from etcdpilot.releases.local_binaries import HERE, PROGRAMS, LocalBinary, cached
from etcdpilot.releases.timeouts import Patience

CONTENT = b"archive" * 1000


class Scripted(BaseHTTPRequestHandler):
    """Gives the server's `answers` in turn, and then the file."""

    def do_GET(self):
        answer = self.server.answers.pop(0) if self.server.answers else "file"
        if answer == "slow":
            threading.Event().wait(0.8)
            answer = (502, {})
        if answer == "hang up":
            return
        status, headers = answer if isinstance(answer, tuple) else (200, {})
        self.send_response(status)
        for name, value in {"Content-Length": len(CONTENT), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(CONTENT[:100] if answer == "break" else CONTENT)

    do_CONNECT = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture
def server(monkeypatch):
    for name in ("http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with ThreadingHTTPServer(("127.0.0.1", 0), Scripted) as running:
        running.answers, running.pauses = [], []
        running.url = f"http://127.0.0.1:{running.server_port}/etcd.tar.gz"
        monkeypatch.setattr(downloads, "time", type("Time", (), {"sleep": running.pauses.append}))
        threading.Thread(target=running.serve_forever, args=(0.01,)).start()
        yield running
        running.shutdown()


def failure_of(address, folder):
    with pytest.raises(SpecError) as failed:
        downloads.fetch(address, folder / "archive", Patience())
    return failed.value.why


def test_a_download_survives_a_slow_answer_errors_a_redirect_and_breaks(server, tmp_path):
    elsewhere = (302, {"Location": server.url.replace("etcd", "other")})
    server.answers = ["slow", (429, {"Retry-After": "7"}), "hang up", elsewhere, "break", (503, {})]
    downloads.fetch(server.url, tmp_path / "archive", Patience(each=0.5))
    assert (tmp_path / "archive").read_bytes() == CONTENT
    assert server.pauses[:3] == [0.5, 7, 2]


def test_retry_after_may_be_a_date(server, tmp_path):
    server.answers = [(503, {"Retry-After": formatdate(time() + 100, usegmt=True)})]
    downloads.fetch(server.url, tmp_path / "archive", Patience())
    assert 30 < server.pauses[0] <= 100


@pytest.mark.parametrize(
    ("answers", "retries", "why"),
    [
        ([(500, {})] * 9, downloads.RETRIES, "it answers 500 Internal Server Error"),
        ([(403, {})], 0, "it answers 403 Forbidden"),
        ([(429, {"Retry-After": "3600"})], 0, "asks to wait 3600 s"),
    ],
)
def test_errors_that_last_end_the_download(server, tmp_path, answers, retries, why):
    server.answers = answers
    said = failure_of(server.url, tmp_path)
    assert (said.startswith("127.0.0.1: "), why in said, len(server.pauses)) == (
        True,
        True,
        retries,
    )


def test_the_host_of_a_blocked_redirect_is_named_without_its_signature(server, tmp_path):
    signed = server.url.replace("127.0.0.1", "localhost") + "?signature=secret"
    server.answers = [(302, {"Location": signed}), (403, {})]
    said = failure_of(server.url, tmp_path)
    assert said == "localhost, to which 127.0.0.1 redirects: it answers 403 Forbidden."


def test_a_proxy_that_refuses_is_named_without_its_password(server, tmp_path, monkeypatch):
    monkeypatch.setenv("https_proxy", f"http://user:secret@127.0.0.1:{server.server_port}")
    server.answers = [(502, {}), (403, {})]
    said = failure_of("https://mirror.invalid/etcd.tar.gz", tmp_path)
    assert said.startswith("mirror.invalid, through the proxy 127.0.0.1: ")
    assert ("403" in said, "secret" in said, len(server.pauses)) == (True, False, 1)


def test_without_a_network_nothing_is_repeated(server, tmp_path, monkeypatch):
    def unresolved(*_):
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", unresolved)
    said = failure_of("https://mirror.invalid/etcd.tar.gz", tmp_path)
    assert (said, server.pauses) == ("mirror.invalid: Temporary failure in name resolution.", [])


def test_a_wrong_digest_leaves_nothing_in_the_cache(server, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    server.answers = [(502, {})]
    with pytest.raises(SpecError, match="does not have the expected SHA-256"):
        archives.unpacked(Archive(server.url, (("", "1" * 64),)), Version(3, 5, 30), "amd64")
    assert not [each for each in tmp_path.rglob("*") if each.is_file() and each.stat().st_size]


@pytest.fixture
def mirrored(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    archive = tmp_path / "etcd-v3.5.30.zip"
    publish(archive, CONTENT)
    return archive


def publish(archive, content):
    with ZipFile(archive, "w") as files:
        for name in PROGRAMS:
            files.writestr(name, content)
    archive.chmod(0o644)
    archive.with_name("SHA256SUMS").write_text(f"{digest_of(archive)}  {archive.name}\n")


def programs_of(archive, *digests):
    return archives.unpacked(Archive(str(archive), digests), Version(3, 5, 30), "another")


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_truncated_program_in_the_cache_is_not_chosen_but_downloaded_again(mirrored, name):
    place = programs_of(mirrored)
    (place / name).write_bytes(CONTENT[:-1])
    assert not list(cached("another"))
    assert (programs_of(mirrored) / name).read_bytes() == CONTENT
    assert [each.directory for each in cached("another")] == [place]


def test_a_republished_archive_is_accepted_unless_its_former_digest_is_configured(mirrored):
    former = digest_of(mirrored)
    shutil.rmtree(programs_of(mirrored))
    publish(mirrored, b"rebuilt")
    assert (programs_of(mirrored) / "etcd").read_bytes() == b"rebuilt"
    with pytest.raises(SpecError, match="does not have the expected SHA-256"):
        programs_of(mirrored, ("", former))


def test_a_release_without_a_published_digest_says_how_to_give_one(tmp_path):
    (tmp_path / "etcd.tar.gz").touch()
    with pytest.raises(SpecError, match="#sha256="):
        archives.published_digest(str(tmp_path / "etcd.tar.gz"), Patience())


@pytest.mark.parametrize(
    "form",
    ["bob:hunter2@{}", "bob:hunter2/x@{}", "hunter2@{}", "{}?signature=hunter2", "{} x?s=hunter2"],
)
@pytest.mark.parametrize("answer", ["file", (403, {})])
def test_no_error_repeats_a_secret_of_the_address(server, tmp_path, monkeypatch, form, answer):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    server.answers = [answer]
    address = "http://" + form.format(server.url.removeprefix("http://"))
    with pytest.raises(SpecError) as failed:
        archives.unpacked(Archive(address, (("", "1" * 64),)), Version(3, 5, 30), "amd64")
    assert "hunter2" not in str(failed.value)


def test_a_release_that_the_published_digests_lack_counts_as_missing(tmp_path):
    for name in ("etcd.tar.gz", "SHA256SUMS"):
        (tmp_path / name).touch()
    with pytest.raises(downloads.MissingArchive):
        archives.published_digest(str(tmp_path / "etcd.tar.gz"), Patience())


def test_a_dropped_handshake_and_a_restarting_server_are_retried():
    assert downloads.may_pass(ssl.SSLEOFError(), is_resuming=False)
    assert downloads.may_pass(ConnectionRefusedError(), is_resuming=True)
    assert not downloads.may_pass(ConnectionRefusedError(), is_resuming=False)


def test_the_etcd_on_path_may_need_the_glibc_of_this_machine(tmp_path, monkeypatch):
    (tmp_path / "etcd").touch(0o755)
    assert not may_be_packaged(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert may_be_packaged(tmp_path)


@pytest.mark.parametrize("start", ["http://bob:hunter2@", "s3://", "http://"])
def test_no_error_repeats_a_secret_of_a_redirect(server, tmp_path, start):
    location = server.url.replace("http://", start) + "?signature=hunter2"
    server.answers = [(302, {"Location": location})] * 9
    why = failure_of(server.url, tmp_path)
    assert "redirects" in why and "hunter2" not in why


def test_a_redirect_to_http_is_refused_without_its_signature():
    address, signed = "https://127.0.0.1/", "http://127.0.0.1/?signature=hunter2"
    with pytest.raises(OSError, match=r"from https to http$"):
        downloads.Opener(address).follow(address, signed)


@pytest.mark.parametrize("login", ["//bob:x@hunter2#x", "//bob:[hunter2]", "/bob:hunter2"])
def test_no_error_repeats_the_password_of_a_proxy(server, tmp_path, monkeypatch, login):
    monkeypatch.setenv("http_proxy", f"http:{login}@127.0.0.1:{server.server_port}")
    server.answers = [(407, {})]
    why = failure_of(server.url, tmp_path)
    assert "the proxy 127.0.0.1: " in why and "hunter2" not in why


@pytest.mark.parametrize("address", ["https://[::1/etcd.tar.gz", "file://[::1/etcd.tar.gz"])
def test_a_malformed_address_is_explained(monkeypatch, address):
    monkeypatch.setenv(automatic.ARCHIVE, address)
    with pytest.raises(SpecError, match="IPv6"):
        automatic.from_mirror()


def test_a_proxy_may_repeat_the_length(server, tmp_path):
    server.answers = [(200, {"Content-Length": f"{len(CONTENT)}, {len(CONTENT)}"})]
    downloads.fetch(server.url, tmp_path / "archive", Patience())
    assert (tmp_path / "archive").read_bytes() == CONTENT


def test_a_full_disk_is_not_called_a_damaged_archive(tmp_path, monkeypatch):
    with ZipFile(tmp_path / "archive", "w") as archive:
        archive.writestr("etcd", CONTENT)
    full = Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
    monkeypatch.setattr(archives, "shutil", Mock(copyfileobj=full))
    with pytest.raises(HostFailed, match="could not be written"):
        archives.unpack(tmp_path / "archive", tmp_path, "archive")


def test_repair_sends_only_a_binary_that_the_host_can_run(tmp_path, monkeypatch):
    builds = []
    for name, content in {"package": b"\0GLIBC_2.34\0", "static": b"static"}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "etcd").write_bytes(content)
        builds.append(LocalBinary(tmp_path / name, Version(3, 5, 30), name))
    monkeypatch.setattr(automatic, "cached", lambda _: builds)
    monkeypatch.setattr("etcdpilot.releases.binaries.named", lambda _, for_hosts: builds[0])
    assert replacement_for(BinaryEdit(Mock(), "etcd", "3.5.30"), HERE, (2, 31)) == b"static"
    with pytest.raises(SpecError, match=r"needs glibc 2\.34"):
        replacement_for(BinaryEdit(Mock(), "etcd", "3.5.30", "package"), HERE, (2, 31))
