"""Finds out whether a real etcd starts with some options."""

from __future__ import annotations

import shutil
import subprocess
import time
import urllib.request
from contextlib import suppress

GOOD = {
    "name": "m1",
    "data-dir": "{data}",
    "listen-client-urls": "http://127.0.0.1:{client}",
    "advertise-client-urls": "http://127.0.0.1:{client}",
    "listen-peer-urls": "http://127.0.0.1:{peer}",
    "initial-advertise-peer-urls": "http://127.0.0.1:{peer}",
    "initial-cluster": "m1=http://127.0.0.1:{peer}",
}


def options_of(case, **places):
    changed = dict(word.partition("=")[::2] for word in case.split())
    return {name: value.format(**places) for name, value in (GOOD | changed).items() if value}


def starts(etcd, arguments, variables, folder, port, path="/version"):
    with (folder / "log").open("w") as log:
        words = [etcd.directory / "etcd", *arguments]
        process = subprocess.Popen(words, env=variables, cwd=folder, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + 90
        while process.poll() is None:
            assert time.monotonic() < deadline, (folder / "log").read_text()[-2000:]
            with (
                suppress(OSError),
                urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=5),
            ):
                return True
            time.sleep(0.05)
        return False
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(folder / "data", ignore_errors=True)
