"""Runs `etcdpilot dashboard` for a cluster, logs in, and sends it HTTP requests."""

from __future__ import annotations

import http.client
import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlencode

import pytest

from lab.support.browser import browser
from lab.support.local.changing import Cluster
from lab.support.waits import until

PATIENCE = 60.0
# Chromium looks up hosts of its makers at each start, even without background networking.
ONLY_LOOPBACK = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"
OVERFLOWING = """[document.documentElement, ...document.querySelectorAll(".table, .charts")]
    .filter((each) => each.scrollWidth > each.clientWidth).map((each) => each.className)"""
NEXT_FRAME = "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
TOPS = """[...document.querySelectorAll("main [data-part]")]
    .map((each) => [each.dataset.part, each.getBoundingClientRect().top])"""


class Server:
    """An `etcdpilot dashboard` process, and the cookie of a login."""

    def __init__(self, cluster: Cluster, *options: str) -> None:
        self.cluster, self.options = cluster, options
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        self.cookie, self.name = "", "dev"
        self.process: subprocess.Popen[str] | None = None

    def start(self) -> None:
        self.process = self.cluster.begin(
            "dashboard",
            "--port",
            str(self.port),
            "--allow-changes",
            *self.options,
            PYTHONUNBUFFERED="1",
        )
        assert self.process.stdout is not None
        for line in self.process.stdout:
            if "--new-link" in line:
                return
        pytest.fail(str(self.process.stderr and self.process.stderr.read()))

    def log_in(self) -> None:
        status, headers, _ = self.ask("GET", self.new_link().partition(str(self.port))[2])
        assert status == 200
        self.cookie = headers["set-cookie"].partition(";")[0]

    def new_link(self) -> str:
        asked = self.cluster.run("dashboard", "--port", str(self.port), "--new-link")
        return asked.out.strip()

    def kill(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def ask(
        self, method: str, path: str, form: dict[str, str] | None = None
    ) -> tuple[int, dict[str, str], str]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=150)
        headers = {"Cookie": self.cookie, "Origin": f"http://127.0.0.1:{self.port}"}
        connection.request(method, path, urlencode(form) if form else None, headers)
        answer = connection.getresponse()
        found = {name.lower(): value for name, value in answer.getheaders()}
        text = answer.read().decode()
        connection.close()
        return answer.status, found, text

    def document(self, path: str) -> Any:
        return json.loads(self.ask("GET", path)[2])

    def states(self) -> dict[str, str]:
        rows = self.document(f"/c/{self.name}/members.json") or ()
        return {row["name"]: row["state"] for row in rows}

    def approve(self, **action: str) -> str:
        """Make a plan, approve it, and return the page of the run."""
        path = f"/c/{self.name}/plan.json?{urlencode(action)}"
        plan = until(lambda: (found := self.document(path))["ready"] and found, PATIENCE)
        assert plan["error"] is None and plan["plan"]["steps"], plan
        status, headers, _ = self.ask(
            "POST", f"/c/{self.name}/plan", {**action, "approve": plan["approve"]}
        )
        assert status == 303 and "/plans/" in headers["location"], headers
        return headers["location"]

    def ended(self, page: str) -> dict[str, Any]:
        run = until(
            lambda: (found := self.document(f"{page}.json"))["ended"] and found, 3 * PATIENCE
        )
        return dict(run)


@contextmanager
def chromium_at(server: Server) -> Iterator[Any]:
    """A page of 1440 x 900 that has opened the login link. At the end, checks that no script has
    failed, and that the browser has sent requests only to the dashboard."""
    playwright = pytest.importorskip(
        "playwright.sync_api", reason="Playwright is not installed: run `make lab`"
    )
    program = browser()
    if program is None:
        pytest.skip("no Chromium on this machine; lab/bin/prepare installs it")
    with playwright.sync_playwright() as driver:
        started = driver.chromium.launch(executable_path=program, args=[ONLY_LOOPBACK])
        found = started.new_page(viewport={"width": 1440, "height": 900})
        found.set_default_timeout(PATIENCE * 1000)
        playwright.expect.set_options(timeout=PATIENCE * 1000)
        problems: list[str] = []
        found.on("pageerror", lambda error: problems.append(str(error)))
        found.on("request", lambda asked: problems.append(asked.url))
        found.goto(server.new_link())
        found.wait_for_url("**/")
        yield found
        started.close()
        own = f"http://127.0.0.1:{server.port}/"
        assert [each for each in problems if not each.startswith(own)] == []


def expect_no_overflow(page: Any) -> dict[str, float]:
    """Check the width of a phone, and return where each part of the page begins there."""
    page.set_viewport_size({"width": 390, "height": 844})
    try:
        page.evaluate(NEXT_FRAME)  # until then, parts may have the layout of the former width
        assert not (too_wide := page.evaluate(OVERFLOWING)), too_wide
        return dict(page.evaluate(TOPS))
    finally:
        page.set_viewport_size({"width": 1440, "height": 900})


def expect(found: Any) -> Any:
    return sys.modules["playwright.sync_api"].expect(found)
