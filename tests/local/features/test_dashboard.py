"""The dashboard with a real cluster: over HTTP, and in a browser if there is one."""

from __future__ import annotations

import html
import http.client
import os
import pwd
import re
import shlex
import socket
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from etcdpilot.workflows.pki.ca_rotation import phase_of
from lab.support.etcd_versions import all_versions
from lab.support.extent import FULL, LONG, only_long
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import PATIENCE, Server, chromium_at, expect
from lab.support.waits import until
from tests.support.accessibility import shortcomings
from tests.unit.project.command_parser import problem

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


@only_long
def test_a_change_that_leaves_a_member_down_ends_with_an_error(server: Server):
    down, other = sorted(set(server.cluster.states()) - {server.cluster.leader()})
    server.cluster.kill(down)
    until(lambda: server.states().get(down) == "down", 10)
    page = server.approve(do="move-leader", member=other)
    server.ended(page)
    until(lambda: "is not healthy yet" in server.ask("GET", page)[2])
    assert down in server.ended(page)["error"][1] and server.cluster.leader() == other
    server.cluster.run("up")


@only_long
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


@only_long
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


def test_a_mistake_in_the_cluster_file_is_shown_and_measuring_goes_on(server: Server):
    def measured_after(at: float) -> bool:
        return any(x["at"] > at for x in server.document("/c/dev/history.json")["readings"])

    file, shown = server.cluster.file, "last valid version"
    good = file.read_text()
    try:
        file.write_text(good + "membres: 3\n")
        until(lambda: shown in server.ask("GET", "/c/dev/")[2], PATIENCE)
        assert "membres" in server.ask("GET", "/c/dev/")[2]
        seen = time.time()
        until(lambda: measured_after(seen), PATIENCE)
        plan = until(
            lambda: (x := server.document("/c/dev/plan.json?do=renew"))["ready"] and x, PATIENCE
        )
        assert "membres" in str(plan["error"])
    finally:
        file.write_text(good)
    until(lambda: shown not in server.ask("GET", "/c/dev/")[2], PATIENCE)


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


def test_a_backup_is_taken_and_compared_and_its_restore_needs_the_name(server: Server):
    assert server.ask("POST", "/c/dev/backups", {"now": "yes"})[0] == 303
    (backup, *_) = server.document("/c/dev/backups.json")["backups"]
    name = backup["name"].partition("/")[2]
    server.cluster.run("kv", "put", "written", "later")
    path = f"/c/dev/backup.json?name={name}"
    found = until(lambda: server.document(path))
    assert found["counts"] == {"added": 1, "changed": 0, "deleted": 0}
    refused = server.ask("POST", "/c/dev/plan", {"do": "restore", "backup": name, "approve": "x"})
    assert "is not the name of this cluster" in refused[2]


def keys_below(server: Server, prefix: str) -> dict[str, str]:
    lines = server.cluster.run("ctl", "--", "get", "--prefix", prefix).out.splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))


def undo_offer(server: Server, query: str) -> dict[str, Any]:
    return dict(until(lambda: server.document(f"/c/dev/undo.json?{query}"), PATIENCE))


def test_a_change_of_a_key_is_shown_first_and_warns_of_broken_json(server: Server):
    address, new = "/c/dev/key?key=/json", {"name": "/json", "revision": "0", "value": '{"a": 1}'}
    page = server.ask("POST", "/c/dev/key", {**new, "preview": "yes"})[2]
    assert "no key → 8 B" in page and keys_below(server, "/json") == {}
    assert server.ask("POST", "/c/dev/key", new)[0] == 303
    assert "This key exists." in server.ask("POST", "/c/dev/key", {**new, "preview": "yes"})[2]
    seen = str(
        until(lambda: server.document("/c/dev/key.json?key=/json"))["versions"][-1]["revision"]
    )
    page = server.ask("POST", address, {"revision": seen, "value": '{"a": 2', "preview": "yes"})[2]
    assert "the new one is not" in page and "+{&quot;a&quot;: 2" in page
    assert shortcomings(page) == [] and keys_below(server, "/json") == {"/json": '{"a": 1}'}
    assert server.ask("POST", address, {"revision": "1", "delete": "yes"})[0] == 400
    assert server.ask("POST", address, {"revision": seen, "delete": "yes"})[0] == 303
    assert keys_below(server, "/json") == {}


def test_keys_are_found_by_name_and_have_sizes(server: Server):
    for key, value in (("a/One", "1"), ("a/two", "22"), ("b/x", "3" * 3000), ("stone", "4444")):
        server.cluster.run("kv", "put", f"/sized/{key}", value)

    def sizes(query: str) -> dict[str, int | None]:
        found = server.document(f"/c/dev/keys.json?prefix=/sized/{query}") or {"entries": ()}
        return {each["path"].removeprefix("/sized/"): each["size"] for each in found["entries"]}

    until(lambda: sizes("") == {"a/": 3, "b/": 3000, "stone": 4})
    until(lambda: sizes("&find=one") == {"a/One": 1, "stone": 4})


def test_the_largest_prefix_is_that_with_the_most_history(server: Server):
    server.cluster.run("kv", "put", "/idle/a", "x" * 20_000)
    for _ in range(4):
        server.cluster.run("kv", "put", "/busy/a", "x" * 10_000)
    prefixes = until(lambda: server.document("/c/dev/space.json?measure=yes")["prefixes"], PATIENCE)
    assert [each["prefix"] for each in prefixes[:2]] == ["/busy/", "/idle/"]


def test_only_the_keys_that_were_shown_are_undone_and_later_writes_are_kept(server: Server):
    run = server.cluster.run
    for name in "abc":
        run("kv", "put", f"/undo/{name}", "old value")
    revision = run("status", "-o", "json", code=None).document["cluster"]["revision"]
    run("ctl", "--", "del", "--prefix", "/undo/")
    run("kv", "put", "/undo/d", "new")
    query = f"prefix=/undo/&revision={revision}&all=yes"
    offer = undo_offer(server, query)
    assert offer["counts"] == {"added": 3, "changed": 0, "removed": 1}
    run("kv", "put", "/undo/b", "meanwhile")
    assert server.ask("POST", f"/c/dev/undo?{query}", {"approve": "of another list"})[0] == 400
    page = server.ask("POST", f"/c/dev/undo?{query}", {"approve": offer["approve"]})[2]
    assert "3 of 4 keys changed" in page and "meanwhile: /undo/b" in page
    assert keys_below(server, "/undo/") == {
        "/undo/a": "old value",
        "/undo/b": "meanwhile",
        "/undo/c": "old value",
    }
    assert server.ask("POST", f"/c/dev/undo?{query}", {"approve": offer["approve"]})[0] == 400
    until(lambda: any(x["kind"] == "keys" for x in server.document("/c/dev/timeline.json")))
    (stored,) = server.cluster.path.glob("state-home/etcdpilot/dashboard/history/*.sqlite")
    assert b"old value" not in stored.read_bytes() and b"/undo/" not in stored.read_bytes()


def test_deleted_keys_come_back_from_a_time_that_the_dashboard_has_seen(server: Server):
    server.cluster.run("kv", "put", "/timed/a", "there")
    revision = server.cluster.run("status", "-o", "json", code=None).document["cluster"]["revision"]

    def seen() -> list[float]:
        readings = server.document("/c/dev/history.json?minutes=2")["readings"]
        return [each["at"] for each in readings if each["revision"] >= revision]

    moment = until(seen)[0] + 5
    until(lambda: time.time() > moment + 2)
    server.cluster.run("kv", "del", "/timed/a")
    query = f"prefix=/timed/&at={quote(datetime.fromtimestamp(moment, UTC).isoformat())}"
    offer = undo_offer(server, query)
    server.ask("POST", f"/c/dev/undo?{query}", {"approve": offer["approve"]})
    assert keys_below(server, "/timed/") == {"/timed/a": "there"}


@only_long
def test_a_member_is_added_and_removed_through_plans(server: Server):
    assert server.ended(server.approve(do="add", member="etcd-3"))["error"] is None
    until(lambda: server.states().get("etcd-3") == "voting")
    assert server.ended(server.approve(do="remove", member="etcd-3"))["error"] is None
    until(lambda: set(server.states()) == {"etcd-0", "etcd-1", "etcd-2"})


@only_long
def test_the_cas_are_rotated_through_three_plans(server: Server):
    for phase in ("trusted", "issued", "done"):
        assert server.ended(server.approve(do="rotate-ca", phase=phase))["error"] is None
    assert phase_of(server.cluster.state) is None


@only_long
@pytest.mark.timeout(5000)
def test_ten_open_pages_do_not_make_memory_grow(server: Server):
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
    for _ in range(720):  # the requests of an hour; `make faults` also waits for that hour
        look(1)
        time.sleep(5 if FULL else 0)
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
    with chromium_at(server) as found:
        yield found


@only_long
def test_a_newcomer_replaces_a_dead_member_and_brings_back_a_value(server: Server, page: Any):
    server.cluster.run("kv", "put", "/app/colour", "green")
    server.cluster.run("kv", "put", "/app/colour", "red")
    server.cluster.kill("etcd-1")
    expect(page.get_by_role("status").first).to_contain_text("etcd-1 is down")
    page.get_by_role("link", name="Members", exact=True).click()
    page.get_by_label("Plan a change of etcd-1").click()
    page.get_by_role("link", name="Replace etcd-1: show the plan").click()
    page.get_by_role("button", name="Approve and carry out").click()
    expect(page.get_by_role("status").first).to_contain_text("done")

    expect(page.locator(".steps")).to_have_count(1)

    page.get_by_role("link", name="Keys", exact=True).click()
    page.get_by_role("link", name="/app/").click()
    page.get_by_role("link", name="colour").click()
    page.get_by_role("link", name="Show the value").click()
    expect(page.get_by_role("textbox", name="New value")).to_have_value("red")
    page.get_by_role("button", name="Put the value of revision").last.click()
    expect(page.locator(".removed")).to_have_text("-red")
    page.get_by_role("button", name="Write").click()
    expect(page.get_by_role("textbox", name="New value")).to_have_value("green")
    assert "green" in server.cluster.run("kv", "get", "/app/colour").out


@only_long
def test_deleted_keys_come_back_from_a_backup_of_the_command_line(server: Server, page: Any):
    run = server.cluster.run
    for name in "ab":
        run("kv", "put", f"/routes/{name}", f"to {name}")
    page.goto(f"http://127.0.0.1:{server.port}/c/dev/backups")
    run("backup", "save")
    revision = run("status", "-o", "json", code=None).document["cluster"]["revision"]
    run("ctl", "--", "del", "--prefix", "/routes/")
    page.get_by_role(
        "link", name=f"Compare with now: the backup of revision {revision}"
    ).first.click()
    page.get_by_role("link", name="Bring back the keys below /routes/").click()
    page.get_by_role("link", name="Show the values").click()
    expect(page.locator(".added").first).to_have_text("+to a")
    page.get_by_role("button", name="Bring back 2 keys").click()
    expect(page.get_by_role("status").first).to_contain_text("2 of 2 keys brought back")
    assert keys_below(server, "/routes/") == {"/routes/a": "to a", "/routes/b": "to b"}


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
    page.get_by_role("button", name="Plan the upgrade").click()
    page.get_by_role("button", name="Approve and carry out").click()
    expect(page.get_by_role("status").first).to_contain_text("done")
    assert {row["version"] for row in server.cluster.rows().values()} == {newer[-1].version}
