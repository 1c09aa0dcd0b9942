"""The dashboard with a real cluster: over HTTP, and in a browser if there is one."""

from __future__ import annotations

import html
import http.client
import os
import pwd
import re
import shlex
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from lab.probes import until
from lab.readiness import browser
from tests.accessibility import shortcomings
from tests.etcd_versions import all_versions
from tests.extent import LONG
from tests.local.changing import Cluster
from tests.local.dashboard_server import PATIENCE, Server
from tests.unit.test_suggested_commands import problem

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    cluster = Cluster.at(tmp_path_factory.mktemp("dashboard"))
    cluster.begin_with(3)
    found = Server(cluster)
    found.start()
    found.log_in()
    yield found
    found.kill()
    cluster.destroy()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to act as another user")
def test_another_user_cannot_name_the_connection_of_the_browser_in_a_header(server: Server):
    place = "127.0.0.1", server.port
    with socket.create_connection(place) as browser:
        headers = {
            "Cookie": server.cookie,
            "X-Forwarded-For": f"127.0.0.1:{browser.getsockname()[1]}",
        }
        connection = http.client.HTTPConnection(*place)
        os.seteuid(pwd.getpwnam("nobody").pw_uid)
        try:
            connection.connect()
        finally:
            os.seteuid(0)
        connection.request("GET", "/clusters.json", headers=headers)
        assert connection.getresponse().status == 401
        connection.close()


def test_a_failed_member_is_seen_at_once_and_replaced_through_a_plan(server: Server):
    until(lambda: server.states().get("etcd-2") == "voting")
    server.cluster.kill("etcd-2")
    until(lambda: server.states()["etcd-2"] == "down", 10)
    run = server.ended(server.approve(do="replace", member="etcd-2"))
    assert run["error"] is None
    until(lambda: set(server.states().values()) == {"voting"})


def test_a_change_that_leaves_a_member_down_ends_with_an_error(server: Server):
    down, other = sorted(set(server.cluster.states()) - {server.cluster.leader()})
    server.cluster.kill(down)
    until(lambda: server.states().get(down) == "down", 10)
    page = server.approve(do="move-leader", member=other)
    server.ended(page)
    until(lambda: "is not healthy yet" in server.ask("GET", page)[2])
    assert down in server.ended(page)["error"][1] and server.cluster.leader() == other
    server.cluster.run("up")


def test_a_change_of_the_command_line_is_followed_and_stopped_after_its_step(server: Server):
    """Its page offers a plan for the remaining members. No member is restarted twice."""
    before = len(server.cluster.journal())
    command = server.cluster.begin("restart", "--yes")
    run = until(
        lambda: next((x for x in server.document("/c/dev/plans.json") if x["running"]), None)
    )
    assert server.ask("POST", f"{run['page']}/stop")[0] == 303
    _, told = command.communicate(timeout=PATIENCE)
    assert command.returncode == 3 and "Stopped after step" in told
    page = server.ask("GET", run["page"])[2]
    assert "Stopped after step" in page and shortcomings(page) == []
    link = re.search(r'href="/c/dev/plan\?do=restart&amp;member=([^"&]+)"', page)
    assert link is not None
    assert (
        server.ended(server.approve(do="restart", member=link[1].replace("%2C", ",")))["error"]
        is None
    )
    assert restarts(server.cluster, before) == ["etcd-0", "etcd-1", "etcd-2"]


def restarts(cluster: Cluster, since: int) -> list[str]:
    """The name of a member for each time that it was restarted. A plain start counts too: a member
    that was stopped when the server was killed is only started."""
    steps = [each["step"] for each in cluster.journal()[since:] if each["event"] == "done"]
    return sorted(
        step.split()[1].strip(",") for step in steps if step.startswith(("restart ", "start "))
    )


def test_after_the_server_was_killed_during_a_plan_approving_again_finishes_it(server: Server):
    before = len(server.cluster.journal())
    page = server.approve(do="restart")
    until(lambda: restarts(server.cluster, before))
    server.kill()
    server.start()
    text = until(lambda: "interrupted" in (found := server.ask("GET", page)[2]) and found)
    link = re.search(r'href="/c/dev/plan\?([^"]+)"', text)
    assert link is not None, "the page has no link to finish the restart"
    member = link[1].partition("member=")[2].replace("%2C", ",")
    assert server.ended(server.approve(do="restart", member=member))["error"] is None
    # A member that was stopped at this moment is started, and may be restarted after that. So a
    # name can appear twice.
    assert set(restarts(server.cluster, before)) == {"etcd-0", "etcd-1", "etcd-2"}


def test_an_outdated_plan_is_shown_again_before_it_is_applied(server: Server):
    action = {"do": "restart", "member": "etcd-0"}
    status, headers, _ = server.ask("POST", "/c/dev/plan", {**action, "approve": "of another plan"})
    assert status == 303 and "/plan?" in headers["location"]
    page = until(
        lambda: "Approve" in (found := server.ask("GET", headers["location"])[2]) and found
    )
    assert "Nothing was done" in page


def test_a_key_is_changed_only_if_nobody_else_has_changed_it(server: Server):
    key = "/config/größe"
    server.cluster.run("kv", "put", key, "1")
    address = f"/c/dev/key?key={quote(key)}"
    shown = until(
        lambda: (found := server.document(address.replace("key?", "key.json?"))) and found
    )
    seen = shown["versions"][-1]["revision"]
    server.cluster.run("kv", "put", key, "2")
    form = {"revision": str(seen), "value": "3"}
    assert "somebody else" in server.ask("POST", address, form)[2]
    assert server.ask("POST", address, {"revision": str(seen + 1), "value": "3\r\n4"})[0] == 303
    assert server.cluster.run("ctl", "--", "get", key, "--print-value-only").out == "3\n4\n"
    assert server.ask("POST", address, {"revision": str(seen + 2), "back-to": str(seen)})[0] == 303
    assert server.cluster.run("ctl", "--", "get", key, "--print-value-only").out == "1\n"


def test_a_backup_is_taken_compared_and_restored(server: Server):
    assert server.ask("POST", "/c/dev/backups", {"now": "yes"})[0] == 303
    (backup, *_) = server.document("/c/dev/backups.json")["backups"]
    name = backup["name"].partition("/")[2]
    server.cluster.run("kv", "put", "written", "later")
    path = f"/c/dev/backup.json?name={name}"
    found = until(lambda: server.document(path))
    assert found["counts"] == {"added": 1, "changed": 0, "deleted": 0}
    refused = server.ask("POST", "/c/dev/plan", {"do": "restore", "backup": name, "approve": "x"})
    assert "is not the name of this cluster" in refused[2]


@pytest.mark.timeout(4000)
def test_ten_open_pages_do_not_make_memory_grow(server: Server):
    """Takes a few seconds, and in the long form an hour."""
    assert server.process is not None
    statistics = Path(f"/proc/{server.process.pid}/status")
    if not statistics.exists():
        pytest.skip("this machine has no /proc")

    def memory() -> int:
        found = re.search(r"VmRSS:\s+(\d+)", statistics.read_text())
        assert found is not None
        return int(found[1])

    def look(times: int) -> None:
        for number in range(times):
            for place in ("", "members", "plans", "timeline", "space"):
                assert server.ask("GET", f"/c/dev/{place}")[0] == 200, number

    events = [http.client.HTTPConnection("127.0.0.1", server.port) for _ in range(10)]
    for each in events:
        each.request("GET", "/events", headers={"Cookie": server.cookie})
        assert each.getresponse().status == 200
    look(20)
    before = memory()
    end = time.monotonic() + (3600 if LONG else 5)
    while time.monotonic() < end:
        look(1)
        time.sleep(5 if LONG else 0)
    assert memory() < before + 10_000, "the memory of the dashboard grew by 10 MB or more"
    for each in events:
        each.close()


@pytest.mark.parametrize("place", ["", "members", "plans", "space", "keys?prefix=/a/", "backups"])
def test_the_command_that_a_page_names_exists(server: Server, place: str):
    page = server.ask("GET", f"/c/dev/{place}")[2]
    (named,) = re.findall(r"<footer>.*?>etcdpilot ([^<]+)<", page, re.DOTALL)
    assert problem(shlex.split(html.unescape(named))) == ""


# In a browser


@pytest.fixture(scope="module")
def page(server: Server) -> Iterator[Any]:
    """A page of a browser that has opened the login link. At the end, checks that no script failed,
    and that the browser sent requests only to the dashboard."""
    playwright = pytest.importorskip(
        "playwright.sync_api", reason="Playwright is not installed: run `make lab`"
    )
    program = browser()
    if program is None:
        pytest.skip("no Chromium on this machine; lab/prepare installs it")
    with playwright.sync_playwright() as driver:
        started = driver.chromium.launch(executable_path=program, args=["--no-sandbox"])
        found = started.new_page()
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


def expect(found: Any) -> Any:
    return sys.modules["playwright.sync_api"].expect(found)


def test_a_newcomer_replaces_a_dead_member_and_brings_back_a_value(server: Server, page: Any):
    server.cluster.run("kv", "put", "/app/colour", "green")
    server.cluster.run("kv", "put", "/app/colour", "red")
    server.cluster.kill("etcd-1")
    expect(page.get_by_role("status").first).to_contain_text("etcd-1 is down")
    page.get_by_role("link", name="Members").click()
    page.get_by_role("link", name="Replace etcd-1: show the plan").click()
    page.get_by_role("button", name="Approve and carry out").click()
    expect(page.get_by_role("status").first).to_contain_text("done")

    page.get_by_role("link", name="Keys").click()
    page.get_by_role("link", name="/app/").click()
    page.get_by_role("link", name="colour").click()
    page.get_by_role("link", name="Show the value").click()
    expect(page.get_by_role("textbox", name="New value")).to_have_value("red")
    page.get_by_role("button", name="Put the value of revision").last.click()
    expect(page.get_by_role("textbox", name="New value")).to_have_value("green")
    assert "green" in server.cluster.run("kv", "get", "/app/colour").out


def test_the_keyboard_alone_reaches_everything_in_the_order_of_the_page(server: Server, page: Any):
    page.goto(f"http://127.0.0.1:{server.port}/c/dev/members")
    expect(page.get_by_role("link", name="Replace etcd-0")).to_be_visible()
    wanted = page.evaluate(
        "[...document.querySelectorAll('a, button, input:not([type=hidden]), main [tabindex=\"0\"]')].length"
    )
    places = []
    for _ in range(wanted):
        page.keyboard.press("Tab")
        places.append(
            page.evaluate(
                "[...document.querySelectorAll('a, button, input:not([type=hidden]), main [tabindex=\"0\"]')]"
                ".indexOf(document.activeElement)"
            )
        )
    assert places == list(range(wanted))


@pytest.mark.skipif(not LONG, reason="only in the long form: ETCDPILOT_LONG=1")
def test_a_newcomer_runs_an_upgrade_to_the_end(server: Server, page: Any):
    present = next(iter(server.cluster.rows().values()))["version"]
    line, patch = present.rpartition(".")[::2]
    newer = [
        each
        for each in all_versions()
        if each.version.rpartition(".")[0] == line
        and int(each.version.rpartition(".")[2]) > int(patch)
    ]
    if not newer:
        pytest.skip(f"no etcd newer than {present} in its line")
    page.goto(f"http://127.0.0.1:{server.port}/c/dev/members")
    page.get_by_label("Release of etcd").fill(newer[-1].version)
    page.get_by_label("Directory that contains this etcd").fill(str(newer[-1].directory))
    page.get_by_role("button", name="Show the plan").click()
    page.get_by_role("button", name="Approve and carry out").click()
    expect(page.get_by_role("status").first).to_contain_text("done")
    assert {row["version"] for row in server.cluster.rows().values()} == {newer[-1].version}
