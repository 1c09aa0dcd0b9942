"""Goes through the incidents that the guides print, and compares each screen with
docs/transcripts. `--rewrite` records them again. tests/hosts has the typo in a unit."""

from __future__ import annotations

import asyncio
import math
import re
import shutil

import pytest

from etcdpilot.state.directory import StateFolder
from lab.support.etcd_versions import all_versions
from lab.support.local.changing import reserve_port_pairs
from lab.support.waits import until
from tests.local.pki.certified_cluster import NAMES, Certified
from tests.local.restoring import Restoring
from tests.support.accepted_certificates import old_authorities
from tests.support.stable_screens import height_of_doctor, stable, wrapped
from tests.support.terminal_session import TerminalSession
from tests.support.transcripts import compare_with_stored

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]
ETCD = next((each for each in all_versions() if each.version == "3.6.18"), None)
if ETCD is None:
    pytest.skip(
        "the transcripts need etcd 3.6.18, which `make lab` brings", allow_module_level=True
    )
SHOP = {"/shop/name": "Corner Shop", "/shop/open": "yes"}
ORDERS = {"/orders/1": "paid", "/orders/2": "new"}
UNDO_LINE = re.compile(r"To undo this: (?P<command>etcdpilot undo (?P<name>\w+))")
EVENT_NAMES = ("3b9d41", "7fcf87", "e32151")  # in place of the names of this run


class Shop(Certified):
    """Three members. Its backup has the keys of SHOP, but not yet those of ORDERS."""

    def open(self) -> TerminalSession:
        old_authorities(StateFolder(self.state))
        self.ports = reserve_port_pairs()
        self.run("up", "--port", str(self.ports[0][0]))
        self.put(SHOP)
        self.run("backup", "save")
        self.put(ORDERS)
        self.run("member", "move-leader", "etcd-0")
        self.terminal = TerminalSession(self.path, self.environment)
        return self.terminal

    def put(self, keys: dict[str, str]) -> None:
        for key, value in keys.items():
            self.run("kv", "put", key, value)

    def keys(self) -> dict[str, str]:
        pairs = self.run("kv", "get", "/", "--prefix", "-o", "json").document["kvs"]
        return {each["key_text"]: each["value_text"] for each in pairs}

    def lose_disks(self, *names: str) -> None:
        for name in names:
            self.kill(name)
            shutil.rmtree(self.state / "members" / name / "data")

    def wait_for_loss_of_leader(self) -> None:
        until(lambda: '"no leader"' in self.run("status", "-o", "json", code=None).out, 90)

    def transcript(self) -> str:
        """Give the folder and the ports the values that `up` has in a home directory."""
        usual = {str(self.path): "/home/ops"}
        for number, (client, peer) in enumerate(self.ports):
            usual |= {f":{client}": f":{2379 + 2 * number}", f":{peer}": f":{2380 + 2 * number}"}
        assert height_of_doctor(self.terminal.text, usual) <= 24
        events = [line["name"] for line in UNDO_LINE.finditer(self.terminal.text)]
        usual |= dict(zip(events, EVENT_NAMES, strict=False))
        text = re.sub(r"\d+ (s|min)(?= ago: )", "20 min", self.terminal.text)  # an event's age
        return stable(text, usual)


def height_of(screen: str) -> int:
    """Count the rows that this output takes in a terminal of 80 columns."""
    rows = (row for line in screen.splitlines() for row in wrapped(line, 80).split("\n"))
    return sum(max(1, math.ceil(len(row) / 80)) for row in rows)


@pytest.fixture
def shop(tmp_path):
    cluster = Shop.at(tmp_path, ETCDPILOT_ETCD=str(ETCD.directory))
    yield cluster
    cluster.destroy()


@pytest.fixture
def rewrite(request):
    return request.config.getoption("--rewrite")


def test_a_lost_member(shop, rewrite):
    terminal = shop.open()
    shop.lose_disks("etcd-1")
    status = shop.run("status", code=1).out
    assert "Do not start etcd-1" in status and "etcdpilot up" not in status
    terminal.remark("The disk of etcd-1 has failed, and was replaced by an empty one.")
    terminal.type("etcdpilot doctor", code=1)
    terminal.type("etcdpilot repair", "y")

    assert shop.keys() == SHOP | ORDERS and shop.states() == dict.fromkeys(NAMES, "voting")
    compare_with_stored("lost-member", shop.transcript(), rewrite=rewrite)


def test_a_lost_majority_and_the_undo_of_a_wrong_answer(shop, rewrite):
    terminal = shop.open()
    shop.lose_disks("etcd-1", "etcd-2")
    shop.wait_for_loss_of_leader()
    terminal.remark("The disks of etcd-1 and etcd-2 are lost.")
    terminal.type("etcdpilot doctor", code=1)
    terminal.type("etcdpilot repair", "y", "y")
    assert shop.keys() == SHOP | ORDERS

    terminal.remark("This backup lacks the two orders that were written after it.")
    wrong = terminal.type("etcdpilot restore latest", "y")
    assert shop.keys() == SHOP

    undone = terminal.type(UNDO_LINE.search(wrong)["command"], "y")
    terminal.type("etcdpilot kv get /orders/ --prefix")

    assert shop.keys() == SHOP | ORDERS and shop.states() == dict.fromkeys(NAMES, "voting")
    compare_with_stored("lost-majority", shop.transcript(), rewrite=rewrite)
    assert "2 of 4 keys would be lost, and 0 changed:\n      /orders/: 2 keys lost." in wrong
    assert "no key is lost or changed, and 2 would be added" in undone
    assert height_of(wrong) <= 24, wrong
    assert height_of(undone) <= 24, undone


def test_a_full_database(shop, rewrite):
    terminal = shop.open()

    async def write_history(client) -> None:
        for _ in range(90):
            await client.kv.put("/report", "x" * 50_000, timeout=60)
        for _ in range(50):  # the repair keeps the last 1,000 revisions
            await asyncio.gather(*(client.kv.put("/report", "x", timeout=60) for _ in range(20)))

    # The quota comes last. The size at which a growing database is full depends on timing.
    Restoring.run_with_client(shop, write_history)
    shop.run("defrag", "--all", "--yes")
    shop.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 5MiB}\n")
    shop.run("apply", "--yes")
    shop.run("member", "move-leader", "etcd-0")
    first = f"https://127.0.0.1:{shop.ports[0][0]}"
    writing = ("ctl", "--", "--endpoints", first, "put", "/report")
    assert shop.run(*writing, stdin="y" * 1_000_000, code=None).code
    terminal.remark("A client has written one large key again and again.")
    terminal.type("etcdpilot doctor", code=1)
    terminal.type("etcdpilot repair", "y")
    terminal.type("etcdpilot kv put /orders/3 new")

    assert shop.keys().items() > (SHOP | ORDERS | {"/orders/3": "new"}).items()
    compare_with_stored("full-database", shop.transcript(), rewrite=rewrite)


def test_expired_certificates(shop, rewrite):
    terminal = shop.open()
    shop.expire_all_certificates()
    terminal.remark("Nobody has renewed the certificates, and all of them have expired.")
    terminal.type("etcdpilot doctor", code=1)
    terminal.type("etcdpilot repair", "y", "y")

    assert shop.keys() == SHOP | ORDERS and shop.states() == dict.fromkeys(NAMES, "voting")
    compare_with_stored("expired-certificates", shop.transcript(), rewrite=rewrite)
