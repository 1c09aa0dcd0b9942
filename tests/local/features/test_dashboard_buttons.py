"""In Chromium: the pages say what is true now, and each button does what it names, once.

The cluster has encrypted CA keys, and its backups are in S3. The same dashboard also shows it a
second time, by its endpoints alone.
"""

import re
from copy import replace
from urllib.parse import urlencode

import pytest

from etcdpilot.workflows.pki.ca_rotation import phase_of
from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import (
    PATIENCE,
    Server,
    chromium_at,
    expect,
    expect_no_overflow,
)
from lab.support.local.s3_server import KEY, SECRET, s3_server
from lab.support.waits import until
from tests.local.backup_stores.saving import needs_s3
from tests.support.accessibility import shortcomings

pytestmark = [pytest.mark.local, pytest.mark.timeout(600), needs_s3]

SECRETS = {
    "AWS_ACCESS_KEY_ID": KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET,
    "ETCDPILOT_CA_PASSPHRASE": "long enough",
}
# In one script, because the page's next update may remove the button.
SEND_AND_PRESS = """async (button) => {
    const {form} = button;
    await fetch(form.action, {method: "POST", body: new URLSearchParams(new FormData(form))});
    button.click();
}"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    cluster = Cluster.at(tmp_path_factory.mktemp("dashboard"), **SECRETS)
    with s3_server(tmp_path_factory.mktemp("s3")) as s3:
        s3.make_bucket("backups")
        cluster.begin_with(1)
        store = f"store: s3://backups/etcd, endpoint: '{s3.endpoint}', region: us-east-1"
        sections = f"backup: {{{store}}}\ntls: {{authority-passphrase: true}}\n"
        cluster.file.write_text(cluster.file.read_text() + sections)
        files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"}
        access = [f"--{option}={cluster.state / name}" for option, name in files.items()]
        endpoints = f"--endpoints=https://127.0.0.1:{cluster.ports[0][0]}"
        started = Server(cluster, f"--file={cluster.file}", endpoints, *access)
        try:
            cluster.run("apply", "--yes")
            started.start()
            started.log_in()
            yield started
        finally:
            if started.process is not None:
                started.kill()
            cluster.destroy()


@pytest.fixture(scope="module")
def page(server):
    with chromium_at(server) as opened:
        yield opened


def visit(page, server, place, cluster="dev"):
    page.goto(f"http://127.0.0.1:{server.port}/c/{cluster}/{place}")


def put(server, keys):
    for key, value in keys.items():
        server.cluster.run("ctl", "--", "put", key, value)


def keys_below(server, prefix):
    lines = server.cluster.run("ctl", "--", "get", "--prefix", prefix).out.splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))


def revision(server):
    return server.cluster.run("ctl", "--", "get", "kept", "-w", "json").document["header"][
        "revision"
    ]


def follow(page, name):
    page.get_by_role("link", name=name).first.click()


def press_twice(page, name):
    """Send the form of a button, and then press it, as a slow double click does."""
    button = page.get_by_role("button", name=name)
    expect(button).to_be_visible()
    with page.expect_navigation():
        button.evaluate(SEND_AND_PRESS)


def expect_text(page, text):
    """Wait for a text, and check the page that has it, also at the width of a phone."""
    expect(page.locator("main")).to_contain_text(text)
    expect_no_overflow(page)


def test_the_pages_of_the_login_have_a_style(server, page):
    cookies = page.context.cookies()
    page.goto("about:blank")  # an open page would go to the login by itself
    page.context.clear_cookies()
    try:
        visit(page, server, "")
        expect_text(page, "To get a login link")
        expect(page.locator("main")).to_have_css("border-radius", "8px")
    finally:
        page.context.add_cookies(cookies)


def test_a_phone_shows_whether_changes_are_allowed(server, page):
    visit(page, server, "members")
    page.set_viewport_size({"width": 390, "height": 844})
    expect(page.get_by_text("Changes allowed")).to_be_in_viewport(ratio=1)
    expect_no_overflow(page)


def test_the_space_page_compares_only_sizes_of_the_same_time(server, page):
    until(lambda: server.document("/c/dev/history.json")["readings"], PATIENCE)
    visit(page, server, "space")
    expect(page.get_by_role("table", name="Largest prefixes")).to_be_visible()
    put(server, {f"/large/{number:02}": "x" * 100_000 for number in range(14)})
    expect(page.locator('[data-label="In use"]')).to_contain_text("MiB")
    assert "compact " not in page.locator('[data-part="prefixes"]').inner_text()
    expect_text(page, re.compile(r"Read at .* went from [\d.]+ KiB to [\d.]+ MiB"))


def test_the_size_of_a_folder_is_exact_also_if_its_last_keys_are_the_large_ones(server, page):
    small = "".join(f"put /mixed/a{number:02} x\n" for number in range(70))
    server.cluster.run("ctl", "--", "txn", stdin=f"\n{small}\n\n")
    put(server, {"/mixed/z": "x" * 100_000})
    visit(page, server, "keys")
    expect(page.get_by_role("row", name="/mixed/")).to_contain_text("98.4 KiB")


def test_a_search_ignores_the_case_of_all_letters_and_names_its_folder(server, page):
    put(server, {"/words/Ärger ": "1", "/others/a": "2"})
    visit(page, server, "keys?prefix=/others/")
    page.get_by_label("Name contains").fill("ärger")
    page.get_by_role("button", name="Search").click()
    expect_text(page, "No name below /others/ contains “ärger”.")
    follow(page, "Search all keys")
    expect_text(page, "/words/Ärger␣")


@pytest.mark.parametrize("cluster", ["dev", pytest.param("cluster", marks=only_long)])
def test_a_value_from_before_a_compaction_is_put_back_once_and_deleted_once(server, page, cluster):
    put(server, {f"/{cluster}": "green", "/between": cluster})
    server.cluster.run("ctl", "--", "compact", str(revision(server)))
    put(server, {f"/{cluster}": "red"})
    before = revision(server)
    visit(page, server, f"key?key=/{cluster}&show=value", cluster)
    page.get_by_role("button", name="Put the value of revision").click()
    press_twice(page, "Write")
    expect(page.get_by_role("textbox", name="New value")).to_have_value("green")
    expect_no_overflow(page)
    page.get_by_role("button", name="Delete…").click()
    expect_text(page, "Nothing is changed yet")
    press_twice(page, "Delete")
    expect_text(page, "This key does not exist now.")
    assert revision(server) == before + 2


def test_with_only_endpoints_every_page_opens_and_keys_come_back(server, page):
    until(lambda: server.document("/c/cluster/members.json"), PATIENCE)
    for place in ("", "members", "timeline", "space", "keys", "backups", "certificates"):
        assert server.ask("GET", f"/c/cluster/{place}")[0] == 200, place
    visit(page, server, "undo-events", "cluster")
    expect_text(page, "does not reach the hosts")
    visit(page, server, "plan?do=undo&backup=abcdef", "cluster")
    expect_text(page, "only has the endpoints")

    put(server, {"/outside/a": "there"})
    before = revision(server)
    server.cluster.run("ctl", "--", "del", "/outside/a")
    visit(page, server, f"undo?prefix=/outside/&revision={before + 100}", "cluster")
    expect_text(page, f"There is no revision {before + 100} yet")
    visit(page, server, f"undo?prefix=/outside/&revision={before}", "cluster")
    press_twice(page, "Bring back 1 key")
    expect_text(page, "1 of 1 key brought back.")
    follow(page, "Take this back")
    page.get_by_role("button", name="Change 1 key").click()
    expect_text(page, "1 of 1 key changed.")
    assert keys_below(server, "/outside/") == {}


def test_a_double_click_takes_one_backup_and_its_comparison_follows_deletions(server, page):
    put(server, {"/routes/a": "1", "/routes/b": "2"})
    visit(page, server, "backups")
    page.get_by_role("button", name="Back up now").dblclick(delay=20)
    expect_text(page, "verified")
    press_twice(page, "Back up now")
    expect(page.get_by_role("link", name="Compare with now")).to_have_count(2)
    assert len(server.cluster.run("backup", "list", "-o", "json").document["backups"]) == 2
    assert not list(server.cluster.state.glob("backups/**/*.db")), "they are not in S3"
    follow(page, "Compare with now")
    expect_text(page, "no key has changed")
    server.cluster.run("ctl", "--", "del", "--prefix", "/routes/")
    page.reload()
    expect_text(page, "2 keys deleted")


def test_each_button_changes_only_the_keys_that_it_names_also_after_a_restart(server, page):
    put(server, dict.fromkeys(("/users/1", "/users/2", "/users/4", "/users/admins/1"), "old"))
    server.cluster.run("backup", "save")
    admins = {"/users/admins/1": "d", "/users/admins/2": "e"}
    later = {"/users/4": "a", "/users/12": "b", "/users/100": "c", **admins}
    put(server, {"/users/1": "new", **later})

    visit(page, server, "backup?name=latest")
    page.get_by_role("link", name="Old value of /users/1", exact=True).click()
    press_twice(page, "Change 1 key")
    expect_text(page, "1 of 1 key changed.")
    old = {"/users/1": "old", "/users/2": "old"}
    assert keys_below(server, "/users/") == old | later

    visit(page, server, "backup?name=latest")
    follow(page, "Undo the keys directly in /users/")
    page.get_by_role("button", name="Change 3 keys").click()
    expect_text(page, "3 of 3 keys changed.")
    assert keys_below(server, "/users/") == old | admins | {"/users/4": "old"}

    of_others = {"/users/2": "theirs", "/users/3": "theirs", "/users/100": "theirs"}
    put(server, of_others)
    server.cluster.run("ctl", "--", "del", "/users/4")
    server.cluster.run("ctl", "--", "compact", str(revision(server)))
    server.kill()
    server.start()
    until(server.states, PATIENCE)
    follow(page, "Take this back")
    expect_text(page, "others have changed them since: /users/100, /users/4.")
    page.get_by_role("button", name="Bring back 1 key").click()
    expect_text(page, "1 of 1 key changed.")
    assert keys_below(server, "/users/") == old | {"/users/12": "b"} | admins | of_others


def test_deleted_keys_come_back_from_a_recorded_moment_that_etcd_has_compacted(server, page):
    run, recorder = server.cluster.run, server.cluster.begin("backup", "stream")

    def recorded():
        periods = run("backup", "list", "-o", "json").document["periods"]
        return max((each["last"] for each in periods), default=0)

    try:
        until(recorded, PATIENCE)
        put(server, {"/recorded/a": "there"})
        before = revision(server)
        run("ctl", "--", "del", "/recorded/a")
        until(lambda: recorded() > before, PATIENCE)
    finally:
        recorder.terminate()
        recorder.communicate(timeout=PATIENCE)
    run("ctl", "--", "compact", str(before + 1))
    visit(page, server, "backups")
    expect_text(page, "Recorded changes")
    visit(page, server, f"undo?prefix=/recorded/&revision={before}")
    expect_text(page, "From the recorded changes")
    page.get_by_role("button", name="Bring back 1 key").click()
    expect_text(page, "1 of 1 key brought back.")
    assert keys_below(server, "/recorded/") == {"/recorded/a": "there"}


def approve(page, server):
    """Approve a plan with a double click. When it is done, send the same form once more."""
    button = page.get_by_role("button", name="Approve and carry out")
    if page.get_by_label("Type dev to confirm").count():
        page.get_by_label("Type dev to confirm").fill("dev")
    form = button.evaluate("({form}) => Object.fromEntries(new FormData(form))")
    button.dblclick(delay=20)
    expect(page.locator('[data-part="state"]')).to_contain_text("done · began")
    assert page.url.endswith(server.ask("POST", "/c/dev/plan", form)[1]["location"])
    return form


def test_a_restore_is_carried_out_once_and_undone_from_the_list_of_events(server, page):
    put(server, {"/restored/a": "saved"})
    where = server.cluster.run("backup", "save", "-o", "json").document["where"]
    name = where.removeprefix("s3://backups/etcd/").removesuffix(".db")
    put(server, {"/restored/a": "later"})
    visit(page, server, f"plan?do=restore&backup={name.partition('/')[2]}")
    expect_text(page, re.compile(f"0 of .* and 1 changed.*Restore dev from {name}"))
    put(server, {"/restored/b": "while the question waits"})
    expect_text(page, "Keys may have changed since.")
    follow(page, "Read again")
    expect_text(page, re.compile(r"1 of \d+ keys would be lost"))
    form = approve(page, server)
    expect_text(page, re.compile(f"Restored {name}.*The way back"))
    assert keys_below(server, "/restored/") == {"/restored/a": "saved"}
    del form["once"]  # as a program sends it
    assert "/plans/" not in server.ask("POST", "/c/dev/plan", form)[1]["location"]

    (event,) = server.cluster.run("undo", "--list", "-o", "json").document["events"]
    (way,) = server.ended(page.url.partition(str(server.port))[2])["way_back"]
    assert way["name"] == event["name"]
    server.kill()
    server.start()
    page.reload()
    expect(page.get_by_role("link", name=f"Undo {event['name']}")).to_be_visible()
    follow(page, "Backups")
    follow(page, "Undo a restore or repair")
    expect_text(page, "restore replaced the data of etcd-0")
    assert shortcomings(server.ask("GET", "/c/dev/undo-events")[2]) == []
    follow(page, f"Undo {event['name']}")
    expect_text(page, re.compile(r"1 changed.*Restore dev from the kept copy"))
    approve(page, server)
    expect_text(page, f"went back to the kept copy {event['name']}")
    expect(page.get_by_role("link", name="show the plan")).to_have_count(1)
    assert keys_below(server, "/restored/") == {
        "/restored/a": "later",
        "/restored/b": "while the question waits",
    }


def test_a_restore_that_was_stopped_is_cancelled_and_no_repair_finishes_it_unasked(server, page):
    server.cluster.run("backup", "save")
    put(server, {"/cancelled": "newest"})
    server.cluster.run_and_kill("after:4", "restore", "latest", "--yes")  # the member is stopped
    assert not server.cluster.members()
    run = server.document("/c/dev/plans.json")[0]["page"]
    assert "do=cancel-restore" in server.ask("GET", run)[2]

    visit(page, server, "repair")
    page.get_by_role("button", name="Repair", exact=True).dblclick(delay=20)
    expect_text(page, re.compile("would be lost.*Type dev to confirm"))
    expect(page.get_by_role("link", name="Cancel the restore")).to_be_visible()
    assert "outdated" not in page.locator("main").inner_text()

    visit(page, server, "undo-events")
    expect_text(page, "is not finished")
    follow(page, "Cancel the restore")
    expect_text(page, "Approve and carry out")
    approve(page, server)
    assert keys_below(server, "/cancelled") == {"/cancelled": "newest"}
    assert server.document("/c/dev/repair.json")["state"] != "waiting"
    visit(page, server, "plans")
    expect_text(page, "Cancelled a restore")


@only_long
def test_without_the_passphrase_the_page_of_a_plan_says_how_to_give_it(server):
    environment = server.cluster.environment | {"ETCDPILOT_CA_PASSPHRASE": ""}
    other = Server(replace(server.cluster, environment=environment))
    other.start()
    try:
        other.log_in()
        action = {"do": "rotate-ca", "phase": "trusted"}
        path = f"/c/dev/plan.json?{urlencode(action)}"
        action["approve"] = until(lambda: other.document(path)["approve"], PATIENCE)
        page = other.ask("POST", "/c/dev/plan", action)[1]["location"]
        until(lambda: "ETCDPILOT_CA_PASSPHRASE" in other.ask("GET", page)[2], PATIENCE)
    finally:
        other.kill()


def test_a_plan_uses_the_passphrase_of_the_ca_keys(server):
    assert server.ended(server.approve(do="rotate-ca", phase="trusted"))["error"] is None
    keys = list((server.cluster.state / "authorities").rglob("*.key"))
    assert phase_of(server.cluster.state) is not None
    assert len(keys) > 2 and all("ENCRYPTED" in each.read_text() for each in keys)
