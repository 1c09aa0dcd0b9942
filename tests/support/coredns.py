"""Runs CoreDNS on this machine, as a program that uses an etcd cluster."""

from __future__ import annotations

import subprocess
import threading
import time
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from lab.support.paths import cache_folder
from tests.support.patroni import free_port

PROGRAM = cache_folder() / "tools" / "coredns" / "coredns"
NO_COREDNS = "needs CoreDNS: run lab/bin/binaries --tools"


class CoreDns(threading.Thread):
    """A CoreDNS server. The thread asks it for `www.example.org` ten times a second, and records in
    `failures` when there was no answer."""

    def __init__(self, folder: Path, settings: str) -> None:
        super().__init__()
        folder.mkdir()
        self.file, self.log, self.port = folder / "Corefile", folder / "log", free_port()
        self.file.write_text(settings.replace("{", "{\n    bind 127.0.0.1", 1))
        with self.log.open("wb") as log:
            argv = [str(PROGRAM), "-conf", str(self.file), "-dns.port", str(self.port)]
            self.process = subprocess.Popen(argv, stdout=log, stderr=log)
        self.reload = f"kill -USR1 {self.process.pid}"
        self.check = f"kill -0 {self.process.pid}"
        self.failures: list[str] = []
        self.ending = threading.Event()

    def address(self) -> str:
        """The address that CoreDNS returns; empty if there is none, or no answer."""
        question = dns.message.make_query("www.example.org", "A")
        try:
            found = dns.query.udp(question, "127.0.0.1", port=self.port, timeout=5).answer
        except OSError, dns.exception.DNSException:
            return ""
        return str(found[0][0]) if found else ""

    def wait_for(self, address: str) -> None:
        deadline = time.monotonic() + 30
        while (found := self.address()) != address:
            assert time.monotonic() < deadline, f"{found}\n{self.log.read_text()[-3000:]}"
            time.sleep(0.1)

    def run(self) -> None:
        while not self.ending.wait(0.1):
            if not self.address():
                self.failures.append(time.strftime("%H:%M:%S"))

    def stop(self) -> None:
        self.ending.set()
        if self.is_alive():
            self.join()
        self.process.kill()
        self.process.wait()
