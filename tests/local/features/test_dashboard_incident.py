"""An incident as somebody sees it who keeps the dashboard open: in Chromium, with five members."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import (
    PATIENCE,
    Server,
    chromium_at,
    expect,
    expect_no_overflow,
)
from lab.support.waits import until
from tests.support.accessibility import shortcomings

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]

NAMES = [f"etcd-{number}" for number in range(5)]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    cluster = Cluster.at(tmp_path_factory.mktemp("incident"))
    found = Server(cluster)
    try:
        cluster.begin_with(5)
        found.start()
        found.log_in()
        yield found
    finally:
        if found.process is not None:
            found.kill()
        cluster.destroy()


@pytest.fixture(scope="module")
def page(server: Server) -> Iterator[Any]:
    with chromium_at(server) as found:
        yield found


def expect_overview(page: Any, verdict: str, word: str, roles: dict[str, str]) -> None:
    """Without loading the page again. `word` and the roles are patterns."""
    expect(page.get_by_role("status").first).to_contain_text(verdict)
    expect(page).to_have_title(re.compile(f"^. ({word}) · "))
    expect(page.locator("header .health")).to_contain_text(re.compile(word))
    for name in NAMES:
        role = page.get_by_role("row", name=name).locator('[data-label="Role"]')
        expect(role).to_have_text(re.compile(f"^({roles.get(name, 'leader|follower')})$"))
    expect_first_screen(page)


def expect_first_screen(page: Any) -> None:
    expect(page.locator("table.members tbody tr")).to_have_count(5)
    expect(page.locator(".chart")).to_have_count(6)
    for each in page.locator(
        ".verdict, table.members tbody tr, #findings, .chart:first-child"
    ).all():
        expect(each).to_be_in_viewport(ratio=1)
    assert page.evaluate("scrollY") == 0


def expect_health(page: Any) -> None:
    """The disk of a busy machine may deserve a warning."""
    expect_overview(page, "dev is healthy", r"Healthy|\d warnings?", {})


def test_the_charts_of_all_members_show_their_values_to_the_pointer_and_the_keyboard(page: Any):
    expect_health(page)
    expect(page.locator(".answers dd").first).to_contain_text("Yes: all 5 voters serve")
    tops = expect_no_overflow(page)
    assert tops["verdict"] < tops["members"] < tops["answers"] < tops["charts"]
    memory = page.get_by_role("img", name="Memory: max")
    expect(memory.locator(".curve")).to_have_count(5)

    def shows_all_members() -> bool:
        """A new finding moves the chart away from the pointer."""
        memory.hover()
        return page.locator("#tip .row").count() == 5

    until(shows_all_members, PATIENCE)
    page.mouse.move(0, 0)
    expect(page.locator("#tip")).to_be_hidden()

    def shows_a_value() -> bool:
        memory.focus()
        page.keyboard.press("Escape")
        for _ in range(12):
            page.keyboard.press("ArrowLeft")
            if re.search(r"etcd-4\s*\d+\.\d MiB", page.locator("#tip").inner_text()):
                return True
        return False

    until(shows_a_value, PATIENCE)
    page.keyboard.press("Escape")


def test_the_keyboard_alone_reaches_everything_in_the_order_of_the_page(server: Server, page: Any):
    page.goto(f"http://127.0.0.1:{server.port}/c/dev/members")
    expect(page.locator("table.members details")).to_have_count(5)
    page.locator("details").evaluate_all("all => all.forEach(each => each.open = true)")
    expect(page.get_by_role("link", name="Replace etcd-0")).to_be_visible()
    wanted = page.evaluate(
        "[...document.querySelectorAll('a, summary, button, input:not([type=hidden]), main [tabindex=\"0\"]')].length"
    )
    places = []
    for _ in range(wanted):
        page.keyboard.press("Tab")
        places.append(
            page.evaluate(
                "[...document.querySelectorAll('a, summary, button, input:not([type=hidden]), main [tabindex=\"0\"]')]"
                ".indexOf(document.activeElement)"
            )
        )
    assert places == list(range(wanted))


@only_long
def test_the_overview_is_right_at_each_moment_and_the_timeline_survives_a_restart(
    server: Server, page: Any
):
    cluster, overview = server.cluster, f"http://127.0.0.1:{server.port}/c/dev/"
    page.goto(overview)
    expect_health(page)

    cluster.run("backup", "save")
    first = cluster.leader()
    second, third, *survivors = (name for name in NAMES if name != first)
    cluster.kill(first)
    expect_overview(page, f"dev is up, but {first} is down.", "Degraded", {first: "down"})

    cluster.kill(second)
    cluster.kill(third)
    roles = dict.fromkeys((first, second, third), "down") | dict.fromkeys(survivors, "no leader")
    expect_overview(page, "dev cannot accept writes", "No quorum", roles)
    expect(page.locator(".verdict")).to_contain_text("2 of 5 voters up")
    expect(page.locator(".verdict button")).to_have_text("Repair")
    assert shortcomings(server.ask("GET", "/")[2]) == []

    page.goto(f"{overview}key?key=kept&show=value")
    expect(page.locator("main")).to_contain_text(re.compile("outdated.*the beginning", re.S))
    page.get_by_role("link", name="Backups").click()
    page.locator("main a[href*='backup?']").first.click()
    expect(page.locator("main")).to_contain_text(re.compile("unknown while.* 1 key.*In the", re.S))
    page.goto(overview)

    page.get_by_role("link", name=first, exact=True).first.click()
    expect(page.get_by_role("list", name=f"Log of {first}")).to_contain_text("etcd")
    expect(page).to_have_title(re.compile("No quorum"))
    assert shortcomings(server.ask("GET", f"/c/dev/member?name={first}")[2]) == []
    page.get_by_role("link", name=f"Start {first}").click()
    page.get_by_role("button", name="Approve and carry out").wait_for()
    steps = page.locator(".steps").inner_text()
    assert {x for x in NAMES if x in steps} == {first, second, third}
    page.get_by_role("button", name="Approve and carry out").click()
    expect(page.get_by_role("status").first).to_contain_text("done")
    page.get_by_role("link", name="Overview").click()
    expect_health(page)

    def told() -> list[str]:
        return [each["what"] for each in reversed(server.document("/c/dev/timeline.json"))]

    until(lambda: any(each.startswith("The quorum is back") for each in told()), PATIENCE)
    before = [each for each in told() if "quorum" in each or "down" in each]
    server.kill()
    expect(page.get_by_text("this page is out of date")).to_be_visible()
    expect(page).to_have_title(re.compile("Out of date"))
    server.start()
    expect_health(page)
    expect(page.get_by_text("this page is out of date")).to_be_hidden()

    page.get_by_role("link", name="Timeline").click()
    events = page.locator("table.list")
    for what in (*before, "Started etcd-"):
        expect(events).to_contain_text(what)
    story = "\n".join(told())
    assert re.search(
        rf"(?s){first} is down.*The quorum is lost.*Started etcd-.*The quorum is back", story
    ), story
    assert all(re.search(rf"{name}.* down", story) for name in (second, third)), story
    assert not any(re.search(rf"{name}.* down", story) for name in survivors), story
    expect(page.locator(".plot .outage").first).to_have_attribute("d", re.compile("^M"))
    lost = next(x["at"] for x in server.document("/c/dev/timeline.json") if "is lost" in x["what"])
    readings = server.document("/c/dev/history.json")["readings"]
    assert {each["member"] for each in readings if each["at"] < lost} == set(NAMES)


def approve_plans(page: Any) -> None:
    approve = page.get_by_role("button", name="Approve and carry out")
    back = page.get_by_role("link", name="Back to the overview")
    for _ in range(8):
        approve.or_(back).wait_for()
        if back.count():
            break
        approve.click()
    expect(page.get_by_role("status").first).to_contain_text("Repaired")
    expect_no_overflow(page)
    back.click()
    expect_health(page)


@only_long
def test_the_repair_button_ends_an_outage_and_asks_before_a_loss(server: Server, page: Any):
    cluster, repair = server.cluster, page.get_by_role("button", name="Repair", exact=True)
    page.goto(f"http://127.0.0.1:{server.port}/c/dev/")
    cluster.run("backup", "save")
    for name in NAMES[:3]:
        cluster.kill(name)
    shutil.rmtree(cluster.state / "members/etcd-0/data")
    expect(page.locator(".verdict")).to_contain_text("Cause: The data of etcd-0 is missing.")
    repair.click()
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("main")).to_contain_text("cancelled")
    assert sorted(cluster.members()) == NAMES[3:]
    repair.click()
    approve_plans(page)

    for name in NAMES:
        cluster.kill(name)
        shutil.rmtree(cluster.state / "members" / name / "data")
    repair.click()
    page.get_by_label("Type dev to confirm").fill("dev")
    assert not cluster.members()
    expect(page.locator(".cause")).to_contain_text("and etcd-4 is missing.")
    expect(page.get_by_role("table", name="Copies of the data")).to_contain_text("to be used")
    expect_no_overflow(page)
    page.get_by_role("button", name="Accept, and show the plan").click()
    approve_plans(page)
    assert "the beginning" in cluster.run("kv", "get", "kept").out
