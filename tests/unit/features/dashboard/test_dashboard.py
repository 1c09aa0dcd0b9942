"""The dashboard without a cluster: logins, the content of pages, and accessibility."""

from __future__ import annotations

import errno
import os
import pwd
import re
import socket
import struct
import time
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import click
import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.features.dashboard import command
from etcdpilot.features.dashboard.actions import (
    TITLES,
    DashboardAction,
    action_of,
    continuation,
    suggested_actions,
)
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.history import MeasuredValues
from etcdpilot.features.dashboard.html import tag
from etcdpilot.features.dashboard.logins_and_sessions import LINK_SECONDS, Logins
from etcdpilot.features.dashboard.noticed_changes import status_to_record
from etcdpilot.features.dashboard.page_plans import PlanForAction, digest
from etcdpilot.features.dashboard.pages.key_page import (
    KeyView,
    key_document,
    key_view,
    versions_view,
)
from etcdpilot.features.dashboard.server import FILES, PAGES
from etcdpilot.features.dashboard.verdict_wording import verdict
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.private_ports import user_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import EventType, WatchEvent
from etcdpilot.model.plans.events import Done, Started
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.run_records import outline
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.host_files import FileSpec, Text
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.steps.steps import RestartMember, WriteFiles
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import RunRecord, runs
from tests.support.accessibility import contrast, shortcomings
from tests.support.asgi import ask
from tests.unit.features.dashboard.sample_dashboard import (
    NAMES,
    PLACES,
    SAME_SITE,
    WELL,
    Browser,
    browser,
    cluster,
    status,
)
from tests.unit.virtual_time import VirtualTime

__all__ = ["browser", "cluster"]  # fixtures


def addresses(browser: Browser) -> list[tuple[str, str]]:
    """Every method and path that the server has."""
    found = []
    for route in browser.app.routes:
        path = re.sub(r"\{(\w+)\}", "prod", route.path)  # type: ignore[attr-defined]
        found += [(method, path) for method in route.methods]  # type: ignore[attr-defined]
    return found


# Access


async def test_without_a_login_every_request_is_refused(browser: Browser) -> None:
    asked = addresses(browser)
    assert len(asked) > 15
    for method, path in [*asked, ("GET", "/no/such/page"), ("DELETE", "/")]:
        for cookie in ({}, {"cookie": f"{browser.logins.cookie}=guessed"}):
            answer = await ask(browser.app, method, path, {**SAME_SITE, **cookie})
            assert answer.status in (401, 403), (method, path)
            assert "etcd-0" not in answer.text


async def test_a_host_that_contains_a_path_is_refused(browser: Browser) -> None:
    """Some releases of Starlette join the host and the path. Then a request with such a host looks
    like one for a login link."""
    answer = await browser.get("/c/dev/keys", cookie="", host="localhost:80/login/x?")
    assert answer.status == 403


async def test_a_login_link_works_once(browser: Browser) -> None:
    link = "/login/" + browser.logins.new_link().rpartition("/")[2]
    first = await ask(browser.app, "GET", link, {})
    assert first.status == 200
    cookie = first.headers["set-cookie"]
    assert "HttpOnly" in cookie and "SameSite=strict" in cookie
    session = {"cookie": cookie.partition(";")[0]}
    assert (await ask(browser.app, "GET", "/", session)).status == 200
    assert (await ask(browser.app, "GET", link, {})).status == 403


async def test_an_old_login_link_does_not_work(browser: Browser) -> None:
    word = browser.logins.new_link().rpartition("/")[2]
    (place,) = browser.logins.folder.glob("link-*")
    long_ago = time.time() - LINK_SECONDS - 1
    os.utime(place, (long_ago, long_ago))
    assert browser.logins.log_in(word) is None


def test_only_hashes_of_links_and_sessions_are_stored(browser: Browser) -> None:
    link = browser.logins.new_link()
    stored = " ".join(path.name + path.read_text() for path in browser.logins.folder.iterdir())
    assert link.rpartition("/")[2] not in stored
    assert browser.cookie["cookie"].partition("=")[2] not in stored


def connected_as(
    user: int, server: socket.socket, source: tuple[str, int] = ("127.0.0.1", 0)
) -> socket.socket:
    os.seteuid(user)
    try:
        made = socket.socket()
    finally:
        os.seteuid(0)
    made.bind(source)
    made.connect(server.getsockname())
    return made


as_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to act as another user")


@as_root
def test_a_session_cookie_does_not_work_for_another_user_of_the_machine(browser: Browser) -> None:
    """Browsers send the cookie to every port of 127.0.0.1, also to programs of other users."""
    nobody = pwd.getpwnam("nobody").pw_uid
    with socket.create_server(("127.0.0.1", 0)) as server, connected_as(nobody, server):
        assert user_of(server.accept()[0]) == nobody
    session = browser.logins.log_in(browser.logins.new_link().rpartition("/")[2], 0)
    assert session is not None and browser.logins.is_logged_in(session, 0)
    assert not browser.logins.is_logged_in(session, nobody)


@as_root
def test_the_user_of_a_connection_is_found_by_address_and_port() -> None:
    nobody = pwd.getpwnam("nobody").pw_uid
    with socket.create_server(("127.0.0.1", 0)) as server, connected_as(0, server) as browser:
        port = browser.getsockname()[1]
        assert user_of(server.accept()[0]) == 0
        for number in range(2, 12):  # the system lists connections in no fixed order
            with connected_as(nobody, server, (f"127.0.0.{number}", port)):
                assert user_of(server.accept()[0]) == nobody


@as_root
@pytest.mark.parametrize("aborted", [False, True])
def test_a_closed_connection_is_attributed_neither_to_root_nor_to_the_next_user_of_its_port(
    *, aborted: bool
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with connected_as(pwd.getpwnam("nobody").pw_uid, server) as other:
            address = other.getsockname()
            kept, _ = server.accept()
            other.sendall(b"GET / HTTP/1.1")  # can be read after the connection is closed
            other.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", aborted, 0))
        with kept:
            time.sleep(0.1)
            if aborted:
                with connected_as(0, server, address):
                    assert user_of(kept) is None
            assert user_of(kept) is None


def test_a_dashboard_gets_another_port_each_time_and_new_links_are_for_the_one_that_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    links = []

    async def run(_call: object, _files: object, logins: Logins, **_: bool) -> None:
        links.append(CliRunner().invoke(main, ["dashboard", "--new-link"]).output)
        assert f":{logins.port}/login/" in links[-1]

    monkeypatch.setattr(command, "run", run)
    for _ in range(3):
        assert CliRunner().invoke(main, ["dashboard"]).exit_code == 0
    assert len({link.partition("/login/")[0] for link in links}) > 1
    assert "No dashboard runs." in str(
        CliRunner().invoke(main, ["dashboard", "--new-link"]).exception
    )


async def test_logging_out_ends_the_session(browser: Browser) -> None:
    assert (await browser.post("/logout")).status == 303
    assert (await browser.get("/")).status == 401


@pytest.mark.parametrize(
    "headers",
    [
        {"host": "evil.example:8390"},
        {"host": "127.0.0.1.evil.example"},
        {"sec-fetch-site": "cross-site", "sec-fetch-mode": "cors"},
        {"sec-fetch-site": "same-site", "sec-fetch-mode": "no-cors"},
        {"sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "iframe"},
    ],
    ids=["rebound name", "similar name", "other site", "other port", "frame"],
)
async def test_requests_from_other_sites_can_read_nothing(
    browser: Browser, headers: dict[str, str]
) -> None:
    assert (await browser.get("/", **headers)).status == 403


@pytest.mark.parametrize("origin", ["http://evil.example", "http://127.0.0.1:9999", "null", ""])
async def test_requests_from_other_sites_can_change_nothing(browser: Browser, origin: str) -> None:
    for method, path in addresses(browser):
        if method == "POST":
            assert (await browser.post(path, origin=origin)).status == 403, path


async def test_the_dashboard_works_through_a_tunnel_with_another_port(browser: Browser) -> None:
    other = {"host": "localhost:9000", "origin": "http://localhost:9000"}
    assert (await browser.get("/", host=other["host"])).status == 200
    assert (await browser.post("/logout", **other)).status == 303


async def test_a_read_only_dashboard_refuses_every_change(
    cluster: WatchedCluster, tmp_path: Path
) -> None:
    browser = Browser(cluster, tmp_path, changes=False)
    for method, path in addresses(browser):
        if method == "POST" and path != "/logout":
            assert (await browser.post(path, "do=restart&approve=x")).status == 403, path
    page = await browser.get("/c/prod/members")
    assert "Read-only" in page.text and "Restart" not in page.text
    assert (await browser.get("/c/prod/plan?do=restart")).status == 403


async def test_pages_load_nothing_from_other_servers(browser: Browser) -> None:
    for place in PLACES:
        answer = await browser.get(f"/c/prod/{place}")
        assert "default-src 'none'" in answer.headers["content-security-policy"]
        assert not re.findall(r'(?:src|href|action)="(?!/|#)', answer.text)
    for path in FILES.iterdir():
        assert not re.findall(r"(?:https?:)?//(?!www\.w3\.org/2000/svg)[a-z]", path.read_text())


async def test_names_from_the_cluster_are_escaped_in_pages(
    browser: Browser, cluster: WatchedCluster
) -> None:
    bad = "<script>alert(1)</script>"
    row = MemberRow(bad, "1", "down", (), (), errors=(bad,))
    cluster.status = Status("prod", "1", 1, None, Quorum(1, 0), None, (row,), (bad,))
    now, word = time.time(), quote(bad)
    cluster.writer.history.record(
        now, status_to_record(cluster.status), [MeasuredValues(now, bad, size=1)]
    )
    asked = (
        f"member?name={word}",
        f"keys?find={word}&prefix={word}",
        f"timeline?from={word}",
        f"undo?prefix={word}&at={word}",
        f"key?new=yes&prefix={word}",
        f"backup?name={word}",
    )
    for place in (*PLACES, *asked):
        assert bad not in (await browser.get(f"/c/prod/{place}")).text
    assert tag("p", bad, title='"').startswith('<p title="&quot;">&lt;script')


# Contents of pages


async def test_every_page_shows_a_command_and_is_available_as_json(browser: Browser) -> None:
    for place in PLACES:
        page = await browser.get(f"/c/prod/{place}")
        assert page.status == 200 and "etcdpilot " in page.text
        name, _, query = place.partition("?")
        answer = await browser.get(f"/c/prod/{name or 'overview'}.json?{query}")
        assert answer.status == 200 and answer.headers["content-type"] == "application/json"


def test_the_overview_says_what_is_wrong(cluster: WatchedCluster) -> None:
    assert "healthy" in verdict(cluster)[1]
    cluster.status = status(("etcd-2",))
    assert verdict(cluster) == ("bad", "prod is up, but etcd-2 is down.", "Degraded")
    cluster.status = status(("etcd-1", "etcd-2"), None)
    assert "cannot accept writes" in verdict(cluster)[1]
    cluster.problem = HostFailed("prod", "prod does not answer.")
    assert verdict(cluster) == ("bad", "prod does not answer.", "Unknown")


def test_pages_load_before_the_cluster_has_answered(
    browser: Browser, cluster: WatchedCluster
) -> None:
    cluster.status, cluster.root = None, None
    for place in PLACES:
        clock = VirtualTime()
        assert clock.run(browser.get(f"/c/prod/{place}")).status == 200, place
        assert clock.seconds < 1, place


async def test_an_unexpected_error_of_a_change_is_shown_on_a_page(
    browser: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(_cluster: WatchedCluster) -> str:
        raise OSError(errno.ENOSPC, "No space left on device", "/backups/1.db")

    monkeypatch.setattr("etcdpilot.features.dashboard.server.save_backup", fail)
    page = await browser.post("/c/prod/backups")
    assert page.status == 400 and "/backups/1.db could not be written." in page.text


async def test_an_error_as_json_selects_the_cluster_of_its_page(
    browser: Browser, cluster: WatchedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise HostFailed("prod", "No.", remedy=Remedy(Command("apply")))

    monkeypatch.setitem(PAGES, "members", fail)
    cluster.selection = Selection("prod.yaml")
    assert "etcdpilot apply -f prod.yaml" in (await browser.get("/c/prod/members.json")).text


async def test_unknown_pages_and_clusters_get_404(browser: Browser) -> None:
    for path in (
        "/c/prod/nothing",
        "/c/other/members",
        "/c/prod/member?name=x",
        "/c/prod/plans/20260131T140500Z-00000000",
    ):
        assert (await browser.get(path)).status == 404, path


SECRET = (
    b'{"kind":"Secret","apiVersion":"v1","metadata":{"name":"db"},"data":{"word":"aHVudGVyMg=="}}'
)


@pytest.mark.parametrize("show", ["", "value", "secrets"])
def test_secrets_are_shown_only_on_request(cluster: WatchedCluster, show: str) -> None:
    kv = KeyValue(b"/registry/secrets/default/db", SECRET, 1, 1, 1, 0)
    found = KeyView(kv, (WatchEvent(EventType.PUT, kv),))
    pages = [view(cluster, kv.key, found, show, changes=True) for view in (key_view, versions_view)]
    document = key_document(kv.key, found, shown=bool(show), secrets=show == "secrets")
    for text in (*pages, str(document)):
        assert ("aHVudGVyMg==" in text) == (show == "secrets")


# Plans


@pytest.mark.parametrize("do", TITLES)
def test_every_action_shows_a_command_that_exists(do: str) -> None:
    action = DashboardAction(do, "etcd-1", version="3.6.18", backup="latest", phase="trusted")
    words = list(action.command.words)
    command: click.Command = main
    with click.Context(main, obj={"file": None, "state": None, "output": None}) as context:
        while isinstance(command, click.Group):
            found = command.get_command(context, words.pop(0))
            assert found is not None
            command = found
        command.parse_args(click.Context(command, parent=context), words)


@pytest.mark.parametrize(
    "do", ["apply", "start", "replace", "remove", "move-leader", "restart", "defrag"]
)
def test_a_command_in_a_finding_links_to_its_plan(do: str) -> None:
    found = action_of(DashboardAction(do, "etcd-1").command)
    assert found is not None and found.do == do


def test_after_an_interrupted_restart_only_the_other_members_are_restarted(tmp_path: Path) -> None:
    state = StateFolder(tmp_path / "state")
    state.store.make()
    steps = [RestartMember(name, "it was requested") for name in NAMES]
    record = RunRecord(state, "restart", lambda: datetime.now(UTC))
    record.begin(Plan("prod", WELL, tuple(planned_steps(steps, WELL))))
    record.note(Started(1, steps[0]))
    record.note(Done(1, steps[0], 1.0))
    record.note(Started(2, steps[1]))
    record.end(KeyboardInterrupt())
    (run,) = runs(state.root)
    assert continuation(run) == DashboardAction("restart", "etcd-1,etcd-2")


def test_a_page_offers_no_plan_for_a_command_that_lacks_a_name() -> None:
    assert not suggested_actions("Add two members: " + Command("member add NAME HOST"))
    assert not suggested_actions(Remedy("Replace it:", Command("member replace NAME")))
    assert suggested_actions("Write it: " + Command("apply")) == [DashboardAction("apply")]


async def test_a_plan_is_shown_with_its_steps_and_quorum_before_approval(
    browser: Browser, cluster: WatchedCluster
) -> None:
    planner = browser.dashboard.planners["prod"]
    steps = planned_steps([RestartMember("etcd-1", "it was requested")], WELL)
    action = DashboardAction("restart", "etcd-1")
    proposal = planner.propose(action)
    assert proposal.making is not None
    await proposal.making
    proposal.error, proposal.plan = None, outline(Plan("prod", WELL, tuple(steps)))
    page = await browser.get(f"/c/prod/plan?{action.query}")
    assert "Approve and carry out 1 step" in page.text
    assert quorum_text(Quorum(3, 2)) in page.text
    assert page.text.index("restart etcd-1") < page.text.index("Approve and carry out")
    assert shortcomings(page.text) == []


def test_an_approval_is_for_the_contents_of_files_but_not_for_the_words_of_reasons() -> None:
    def approved(text: str, because: str) -> str:
        files = (("etcd-1", (FileSpec("/etc/etcd.env", 0o644, "root", Text(text)),)),)
        return digest(Plan("prod", WELL, tuple(planned_steps([WriteFiles(files, because)], WELL))))

    assert approved("A=1", "A changes") == approved("A=1", "A is another")
    assert approved("A=1", "A changes") != approved("A=2", "A changes")


def test_a_plan_that_is_not_ready_cannot_be_approved() -> None:
    assert not PlanForAction(DashboardAction("apply")).may_be_approved


# Accessibility


@pytest.mark.parametrize("state", ["well", "broken", "unknown"])
async def test_pages_can_be_used_with_a_screen_reader_and_the_keyboard(
    browser: Browser, cluster: WatchedCluster, state: str
) -> None:
    if state != "well":
        cluster.status = status(("etcd-2",)) if state == "broken" else None
    for place in PLACES:
        page = await browser.get(f"/c/prod/{place}")
        assert shortcomings(page.text) == [], place


def test_colours_have_enough_contrast() -> None:
    style = (FILES / "style.css").read_text()
    themes = [dict(re.findall(r"--([\w-]+): (#\w{6})", part)) for part in style.split("@media")[:2]]
    assert len(themes) == 2 and all(len(theme) > 10 for theme in themes)
    for theme in themes:
        for ground in ("page", "card", "code", "good-ground", "warn-ground", "bad-ground"):
            for ink in ("text", "quiet", "link", "good", "warn", "bad", "work"):
                assert contrast(theme[ink], theme[ground]) >= 4.5, (ink, ground)
        assert contrast(theme["on-accent"], theme["accent"]) >= 4.5
        assert contrast(theme["on-accent"], theme["bad"]) >= 4.5
        for line in ("edge", *(f"m{number}" for number in range(7))):
            assert contrast(theme[line], theme["card"]) >= 3, line
