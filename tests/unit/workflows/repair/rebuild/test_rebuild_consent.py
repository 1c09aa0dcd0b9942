"""Which data a rebuild in place takes, and which option each of its losses needs."""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.advice import Remedy
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.etcd.revisions import BUMP, revision_by_clock
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.state.restore_record import LogEnd, RestoreSource
from etcdpilot.workflows.backup import source_choice
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.repair.rebuild import rebuild_files, survivor_files
from etcdpilot.workflows.repair.rebuild.rebuilt_cluster import entry_of
from etcdpilot.workflows.repair.rebuild.site import CHART, CONTAINERS, DIRECTORY, RebuildSite
from tests.unit.data_copies import changed, copies_of, data_copy, salvaged
from tests.unit.doctor_evidence import ENTRIES, entry
from tests.unit.start_evidence import seen
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import fault
from tests.unit.workflows.repair.runs import asked, attended, preparation_of, unattended

EVERY_OPTION = (
    "--rebuild",
    "--accept-data-loss",
    "--delete-history",
    "--accept-guess",
    "--lost m2",
    "--lost m3",
)
BACKUP = RestoreSource("old.db", "old.db", 1, "", 50, None)


def data_of(name, revision=100, cluster_id="c1", **changes):
    source = RestoreSource(name, f"the data of {name}", 1, "", revision, None)
    return salvaged(name, 2, revision, source, cluster_id, has_no_write=revision == 1, **changes)


@dataclass
class Disks:
    """Describes what the reading of the data gives. `members` are rebuilt, of `listed` in all."""

    found: Sequence[DataCopy] = (data_of("m1"),)
    members: int = 1
    listed: int = 0
    is_damaged: bool = True
    logs: Mapping[str, LogEnd] = field(default_factory=dict)
    v2_keys: int = 0
    stored: Sequence[DataCopy] = ()
    uncopied: Mapping[str, HostFailed] = field(default_factory=dict)
    has_backup: bool = False
    is_directory: bool = False

    async def salvage(self, request):
        entries = ENTRIES[: self.listed or self.members]
        listed = tuple(StoredMember(x.id, x.name, x.peer_urls, (), False) for x in entries)
        members = copies_of(*(each.with_snapshot(members=listed) for each in self.found))
        logs = {x.name: LogEnd(x.salvaged.term, x.salvaged.index, True) for x in members}
        return SalvagedCopies(
            members,
            logs | dict(self.logs),
            stored=self.stored,
            voters=None,
            v2_keys={"m1": self.v2_keys},
            terms=request.terms,
            stores=Inventory(copies={each.name: each for each in self.stored}),
            base=request.base,
            damage={"m1": ("its WAL",)} if self.is_damaged else {},
            copy_errors=self.uncopied,
        )


@pytest.fixture
def probe(monkeypatch):
    probe = AsyncMock(return_value=LostMemberProbes())
    monkeypatch.setattr("etcdpilot.workflows.repair.rebuild.left_out_watch.look_from", probe)
    return probe


@pytest.fixture
def change_for(monkeypatch, tmp_path, probe):
    monkeypatch.setattr(source_choice, "verify_source", AsyncMock(return_value=BACKUP))
    monkeypatch.setattr(rebuild_files.Disks, "require_room_for", AsyncMock())

    def build(disks, run, **answer):
        monkeypatch.setattr(survivor_files, "salvage_copies", disks.salvage)
        run.backup = BACKUP.name if disks.has_backup else None
        run.user.open_backup = lambda name: nullcontext(BackupInput(Path(name), name))
        places = [seen(number + 1).location for number in range(disks.members)]
        members = {each.name: MemberData(AsyncMock(return_value=b""), each) for each in places}
        rules = DIRECTORY if disks.is_directory else CONTAINERS
        site, repair = (
            RebuildSite(members, None, rules, AsyncMock()),
            Repair(fault(), Remedy(), **answer),
        )
        return preparation_of(site, run, repair, tmp_path)

    return build


GAPS = [data_of("m1", is_exact=False)]
NEWER_BACKUP = data_copy("new.db", "c1", revision=200, kind=CopyKind.BACKUP)
LOSS = "--accept-data-loss"


@cases(
    "disks, needed",
    {
        "damage that loses nothing": (Disks(), []),
        "sound data": (Disks(is_damaged=False), ["--delete-history"]),
        "gaps": (Disks(GAPS), [LOSS]),
        "lost revisions": (Disks([data_of("m1", lost=((7, 9),))]), [LOSS]),
        "a WAL that goes further": (Disks(logs={"m1": LogEnd(2, 101, True)}), [LOSS]),
        "a WAL with an unreadable end": (Disks(logs={"m1": LogEnd(2, 100)}), [LOSS]),
        "v2 keys": (Disks(v2_keys=1), [LOSS]),
        "a stored copy that goes further": (Disks(stored=[NEWER_BACKUP], is_damaged=False), [LOSS]),
        "a backup over newer data": (Disks(has_backup=True, is_directory=True), [LOSS]),
        "a backup that is not needed": (Disks(has_backup=True, is_damaged=False), []),
        "two members": (Disks(members=2, is_damaged=False), ["--rebuild"]),
        "three members, with gaps": (Disks(GAPS, members=3), ["--rebuild", LOSS]),
        "one of three WALs unreadable": (
            Disks([data_of("m1"), data_of("m2")], members=3, logs={"m3": LogEnd()}),
            ["--rebuild"],
        ),
        "members are left out": (Disks(listed=3), ["--lost m2", "--lost m3"]),
        "a directory leaves its cluster": (Disks(listed=3, is_directory=True), ["--rebuild"]),
        "only a backup is left": (Disks([], has_backup=True), ["--lost m2", "--lost m3", LOSS]),
    },
)
async def test_each_loss_needs_its_own_option(change_for, disks, needed):
    assert await change_for(disks, unattended(" ".join(needed))).choose()
    for missing in needed:
        given = set(EVERY_OPTION) - {missing}
        if missing == "--delete-history":
            given.remove("--rebuild")  # which includes it
        run = unattended(" ".join(given))
        with pytest.raises(Refused) as refusal:
            await change_for(disks, run).choose()
        assert asked(run) == [missing]
        assert refusal.value.code == ("REF-043" if missing == LOSS else "REF-001")


@cases(
    "disks, answer, questions",
    {
        "none": (Disks(members=3), {}, ["--rebuild"]),
        "a lost host": (Disks(members=2, listed=3), {"options": (("--lost", "m3"),)}, []),
        "a history": (Disks(members=3), {"consent": Consent(("m1",))}, []),
        "a history with gaps": (Disks(GAPS, members=3), {"consent": Consent(("m1",))}, [LOSS]),
    },
)
async def test_an_earlier_answer_covers_the_rebuild_but_no_loss(
    change_for, disks, answer, questions
):
    run = attended()
    await change_for(disks, run, **answer).choose()
    assert asked(run) == questions


@cases(
    "end, questions",
    {
        "the same loss": (105, [LOSS]),
        "a smaller one": (104, [LOSS]),
        "a larger one": (106, [LOSS, LOSS]),
    },
)
async def test_a_person_is_asked_again_if_the_stopped_data_shows_more(change_for, end, questions):
    disks, run = Disks(logs={"m1": LogEnd(2, 105, True)}), attended()
    change = change_for(disks, run)
    await change.choose()
    disks.logs = {"m1": LogEnd(2, end, True)}
    await change.choose()
    assert asked(run) == questions


async def test_a_dry_run_shows_the_loss_and_asks_nothing(change_for):
    change = change_for(Disks(GAPS), unattended(dry_run=True))
    await change.choose()
    assert "has gaps" in change.shown[-1]


BEHIND = Disks([data_of("m1"), data_of("m2", 200)], members=2)
SPLIT = Disks([data_of("m1"), data_of("m2", 200, "c2")], members=2)


@cases(
    "disks, options, used",
    {
        "the newest member": (BEHIND, "", "m2"),
        "the named member": (BEHIND, "--member m1", "m1"),
        "the named history": (SPLIT, "--member m1", "m1"),
        "the only one with writes": (
            Disks([data_of("m1"), changed(data_of("m2", 1, "c2"), term=9)], members=2),
            "",
            "m1",
        ),
        "complete data, not the backup": (Disks(has_backup=True), "", "m1"),
        "the backup, not data with gaps": (Disks(GAPS, has_backup=True), "", "old.db"),
        "the backup for a directory": (Disks(has_backup=True, is_directory=True), "", "old.db"),
        "data that the backup has completed": (
            Disks([data_of("m1", base="old.db")], has_backup=True, is_directory=True),
            "",
            "m1",
        ),
    },
)
async def test_the_source_of_the_new_cluster(change_for, disks, options, used):
    new = (await change_for(disks, unattended(f"--rebuild {LOSS} {options}")).choose()).new
    assert new.snapshot == Path(used)
    assert new.revision >= max(each.revision for each in disks.found) + BUMP


async def test_the_member_with_the_best_data_comes_first(change_for):
    new = (await change_for(BEHIND, attended()).choose()).new
    assert list(new.peer_urls.items()) == [("m2", entry(2).peer_urls), ("m1", entry(1).peer_urls)]


async def test_after_a_loss_the_revision_is_above_any_that_clients_may_have_seen(change_for):
    highest = revision_by_clock(datetime.now(UTC))
    assert (await change_for(Disks(GAPS), attended()).choose()).new.revision >= highest + BUMP


def keeping_m1(shown_revision):
    consent = Consent(("m1",), (ShownCopy("m2", shown_revision, 0),))
    return {"consent": consent, "options": (("--member", "m1"),)}


@cases(
    "disks, options, answer, is_asked",
    {
        "one history": (BEHIND, "", {}, False),
        "two histories": (SPLIT, "", {}, True),
        "a mistyped name": (BEHIND, "--member m9", {}, True),
        "the person knew all writes": (SPLIT, "", keeping_m1(200), False),
        "a write after the question": (SPLIT, "", keeping_m1(199), True),
        "the same, with equal IDs": (BEHIND, "", keeping_m1(199), True),
    },
)
async def test_only_a_name_chooses_a_history(change_for, disks, options, answer, is_asked):
    run = unattended(" ".join((*EVERY_OPTION, options)))
    with refused_if(is_asked):
        await change_for(disks, run, **answer).choose()
    assert asked(run) == ["--member m1 or --member m2"] * is_asked


@cases(
    "disks, options, questions",
    {
        "another history is given up by the name": (SPLIT, "--member m1", []),
        "later writes of the same one are not": (BEHIND, "--member m1", [LOSS]),
    },
)
async def test_what_naming_a_member_gives_up(change_for, disks, options, questions):
    run = attended(f"--rebuild {options}")
    await change_for(disks, run).choose()
    assert asked(run) == questions


async def test_a_disk_that_cannot_be_copied_is_passed_only_with_consent(change_for):
    disks = Disks(uncopied={"m2": HostFailed("h2", "Timeout.")}, logs={"m2": LogEnd()})
    with pytest.raises(HostFailed, match="Timeout") as failed:
        await change_for(disks, unattended("--rebuild")).choose()
    assert LOSS in str(failed.value.advice)
    assert await change_for(disks, unattended(f"--rebuild {LOSS}")).choose()


async def test_a_disk_that_fails_only_after_the_plan_is_not_passed(change_for):
    disks = Disks()
    chooser = change_for(disks, unattended(f"--rebuild {LOSS}"))
    await chooser.choose()
    chooser.files.has_stopped, disks.uncopied = True, {"m1": HostFailed("h1", "Timeout.")}
    with pytest.raises(HostFailed, match="Timeout"):
        await chooser.choose()


@cases(
    "disks, error, text",
    {
        "no data": (Disks([]), Refused, "No data"),
        "a left-out member runs": (Disks(listed=2), Refused, "m2 is not lost"),
        "one that has joined later runs": (Disks(listed=4), Refused, "m4"),
    },
)
async def test_what_no_option_allows(change_for, probe, disks, error, text):
    probe.side_effect = lambda _, urls, _seconds: LostMemberProbes(
        {x: ("h1", min(urls[x])) for x in urls}
    )
    with pytest.raises(error, match=text):
        await change_for(disks, unattended(" ".join(EVERY_OPTION))).choose()


@cases(
    "trusts_options, url",
    {"its data": (False, entry(1).peer_urls[0]), "its options": (True, "https://new")},
)
async def test_where_the_peer_url_of_a_member_comes_from(change_for, trusts_options, url):
    change = change_for(Disks(), unattended())
    change.site.rules = CHART if trusts_options else CONTAINERS
    change.site.members["m1"].place.options["initial-advertise-peer-urls"] = "https://new"
    assert (await change.choose()).new.peer_urls == {"m1": (url,)}


async def test_a_member_that_only_answers_counts_as_running(change_for, monkeypatch):
    change = change_for(Disks(members=2), unattended())
    monkeypatch.setattr(
        survivor_files, "salvage_copies", salvage := AsyncMock(side_effect=Disks().salvage)
    )
    change.site.running = ("m1",)
    await change.files.read(None)
    assert [member.runs for member in salvage.call_args.args[0].members] == [True, False]


@cases("is_alone, name", {"rebuilt alone": (True, "other"), "beside others": (False, None)})
def test_a_wal_that_may_be_a_copy_identifies_only_a_single_member(is_alone, name):
    stored = (StoredMember(7, "one", (), (), False), StoredMember(8, "other", (), (), False))
    listed = entry_of(seen(1).location, stored, as_hex(8), is_alone=is_alone)
    assert (listed and listed.name) == name


async def test_only_its_own_option_allows_a_rebuild_in_place_of_a_rejoin(change_for):
    run = unattended(" ".join(set(EVERY_OPTION) - {"--rebuild"}))
    change = change_for(Disks(members=3), run, options=((LOSS,),), stops_quorum=True)
    with pytest.raises(Refused):
        await change.choose()
    assert asked(run) == ["--rebuild"] and "stops the whole cluster" in change.shown[-1]
