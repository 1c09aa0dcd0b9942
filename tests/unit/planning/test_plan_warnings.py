"""What a plan shows: warnings about unsuitable machines, and changes of files."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime

import pytest

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.changing.plan_output import ProgressPrinter, plan_text
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.events import PlanBecameStale
from etcdpilot.model.plans.plans import FileChange, Plan, PlannedStep, Refusal
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.spec.host_files import FileObservation, FileSpec, LeafKey, Text
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import DataObservation
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.steps import RestartMember, Step, WriteFiles
from etcdpilot.planning.checks.ownership_checks import unseen_warnings
from etcdpilot.planning.converge.file_diffs import file_changes, unified
from etcdpilot.planning.converge.new_cluster import hardware_warnings, room_refusals
from tests.unit.clusters import cluster, member, observation, planning_input
from tests.unit.planning.sample_hosts import GOOD, MEMORY, host

NOW = datetime(2030, 1, 1, tzinfo=UTC)
ENV = "/etc/etcd/etcd.env"


def test_suitable_machines_get_no_warning() -> None:
    assert list(hardware_warnings(cluster(), observation(host(), host(), host()))) == []


def test_the_old_machine_of_a_replaced_member_may_be_gone() -> None:
    old = member(1, name=retired("etcd-1"), host="10.0.0.99")
    inputs = planning_input(replace(cluster(), former=(old,)), observation(), MEMORY)
    unseen = replace(inputs.observed, hosts=((old.name, Unknown("It does not answer.")),))
    assert list(unseen_warnings(replace(inputs, observed=unseen))) == [
        "The old host of etcd-1 (10.0.0.99) cannot be reached. That is expected if the machine is gone."
    ]


def test_each_weakness_of_machines_is_reported_once_with_the_affected_members() -> None:
    small = replace(GOOD, cores=1, memory=4 * 2**30)
    slow = replace(GOOD, rotating_disk=True, shares_disk_with=("/var/lib/docker",))
    said = list(hardware_warnings(cluster(), observation(host(small), host(small), host(slow))))
    assert [each.partition(":")[0] for each in said] == ["etcd-0 and etcd-1"] * 2 + ["etcd-2"] * 2
    for word, text in zip(
        ("1 core", "4.0 GB of memory", "rotating disk", "/var/lib/docker"), said, strict=True
    ):
        assert word in text


def test_a_new_member_is_refused_on_a_full_disk() -> None:
    full = host(replace(GOOD, free_bytes=70 * 2**20))
    (refusal,) = room_refusals(cluster(), observation(host(), full, host()))
    assert "etcd-1" in refusal.what and "70 MiB" in refusal.why
    has_data = replace(full, data=DataObservation(True, True, False, 1))
    assert list(room_refusals(cluster(), observation(has_data))) == []


def test_the_hardware_of_the_local_machine_is_not_checked() -> None:
    small = host(replace(GOOD, cores=1))
    assert (
        list(hardware_warnings(cluster(kind=HostKind.LOCAL), observation(small, small, small)))
        == []
    )


def changes(there: FileObservation | None, wanted: FileSpec):
    step = WriteFiles((("etcd-0", (wanted,)), ("etcd-9", (wanted,))), "why")
    found = observation(host(GOOD, *([there] if there else [])))
    return file_changes(planning_input(cluster(), found, MEMORY, NOW), (step, step))


def env(text: str, mode: int = 0o600) -> FileObservation:
    return FileObservation(ENV, mode, "root", len(text), Text(text).sha256, text)


def wanted_env(text: str) -> FileSpec:
    return FileSpec(ENV, 0o600, "root", Text(text))


def test_a_new_file_is_shown_without_a_diff() -> None:
    (change,) = changes(None, wanted_env("A=1\n"))
    assert (change.member, change.path, change.what, change.diff) == ("etcd-0", ENV, "new", "")


def test_a_changed_text_file_is_shown_as_a_diff() -> None:
    (change,) = changes(env("A=1\nB=2\n"), wanted_env("A=1\nB=3\n"))
    assert change.what == "changed"
    assert change.diff.splitlines()[2:] == ["@@ -1,2 +1,2 @@", " A=1", "-B=2", "+B=3"]


def test_passwords_and_discovery_tokens_are_never_shown_in_a_diff() -> None:
    (change,) = changes(
        env("ETCD_INITIAL_CLUSTER_TOKEN=old\n"), wanted_env("ETCD_INITIAL_CLUSTER_TOKEN=new\n")
    )
    assert "-ETCD_INITIAL_CLUSTER_TOKEN=old\n+ETCD_INITIAL_CLUSTER_TOKEN=new" in change.diff
    before = 'ETCD_DISCOVERY_TOKEN="hush"\nX=1\nETCD_DISCOVERY_PASSWORD=hush\n'
    after = before.replace("hush", "quiet").replace("X=1", "X=2") + "  --discovery-token=quiet \\\n"
    (change,) = changes(env(before), wanted_env(after))
    assert "hush" not in change.diff and "quiet" not in change.diff and "+X=2" in change.diff
    (change,) = changes(env('A_PASSWORD="a b"\nX=1\n'), wanted_env('A_PASSWORD="a c"\nX=2\n'))
    assert " b" not in change.diff and " c" not in change.diff and "+X=2" in change.diff
    (change,) = changes(env("TOKEN=a\n"), wanted_env("TOKEN=b\n"))
    assert change.diff == "(a secret value changes)"


THREE = Membership.of(a=MemberState.VOTING, b=MemberState.VOTING, c=MemberState.VOTING)


def plan_for(*steps: Step, before: str = "", after: str = "") -> Plan:
    changes = (FileChange("a", ENV, "changed", unified(ENV, before, after)),) if after else ()
    planned = tuple(PlannedStep(step, THREE, step.after(THREE)) for step in steps)
    return Plan("prod", THREE, planned, changes=changes)


@pytest.mark.parametrize(
    ("before", "after", "shown"),
    [
        ("ETCD_A=1\n", 'ETCD_QUOTA_BACKEND_BYTES="4294967296"\n', "2 GiB → 4 GiB"),
        ("  --election-timeout=200\n", "  --election-timeout=1000 \\\n", "200 ms → 1000 ms"),
        ("ETCD_A=1\n", "ETCD_AUTO_COMPACTION_MODE=periodic\n", "not set → periodic"),
        ("ETCD_AUTO_COMPACTION_MODE=periodic\n", "ETCD_A=1\n", "periodic → not set"),
        (
            "--quota-backend-bytes=4294967296\n",
            "--quota-backend-bytes=4300000000\n",
            "4294967296 → 4300000000",
        ),
    ],
)
def test_a_plan_shows_changed_options_and_with_diff_the_whole_file(
    before: str, after: str, shown: str
) -> None:
    plan = plan_for(RestartMember("a", "why"), before=before, after=after)
    short, long = plan_text(plan), plan_text(plan, details=True)
    assert shown in short and "@@" not in short and "add --diff" in short
    assert shown in long and "@@" in long


def test_changed_members_in_an_environment_file_are_not_shown_as_changed_options() -> None:
    plan = plan_for(before="ETCD_INITIAL_CLUSTER=a\n", after="ETCD_INITIAL_CLUSTER=b\n")
    assert "→" not in plan_text(plan)


def test_a_plan_gives_each_reason_once() -> None:
    plan = plan_for(*(RestartMember(name, "the unit changed") for name in "abc"))
    assert plan_text(plan).count("the unit changed") == 1
    assert plan_text(plan, details=True).count("the unit changed") == 3


def test_a_plan_shows_the_quorum_only_after_steps_that_change_it() -> None:
    plan = plan_for(RestartMember("a", "x"), RemoveMember("c", "7", "y"))
    lines = plan_text(plan).splitlines()
    assert [line for line in lines if "voters answer" in line] == [
        "prod: 2 steps    now 3 of 3 voters answer, 1 failure is tolerated",
        "     → 2 of 2 voters answer, one more failure stops writes",
    ]


def test_a_refused_change_shows_no_steps_that_cannot_run(
    capsys: pytest.CaptureFixture[str],
) -> None:
    plan = replace(
        plan_for(RestartMember("a", "x")), refusals=(Refusal("No.", "", "Try later.", "REF-016"),)
    )
    terminal = Terminal(confirm_steps(yes=True))
    terminal.show_plan(plan)
    assert capsys.readouterr().out == "", "the error message shows the only refusal"
    terminal.show_plan(
        replace(plan, refusals=(*plan.refusals, Refusal("Also no.", "", "Nor then.", "REF-016")))
    )
    assert capsys.readouterr().out == "✗ Also no.\n  Nor then.\n"
    assert "restart a" in plan_text(plan)


def test_a_changed_file_mode_is_shown() -> None:
    (change,) = changes(env("A=1\n", 0o644), wanted_env("A=1\n"))
    assert change.what == "was 0644 root, becomes 0600 root"
    (change,) = changes(env("A=2\n", 0o644), wanted_env("A=1\n"))
    assert change.what == "changed, was 0644 root"


def test_a_changed_key_is_shown_only_as_replaced() -> None:
    key = FileSpec("/k", 0o600, "etcd", LeafKey("/c"))
    (change,) = changes(FileObservation("/k", 0o600, "etcd", 9, "ab", "PRIVATE KEY"), key)
    assert (change.what, change.diff) == ("replaced", "")


def test_control_characters_in_member_names_are_not_printed(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """etcd accepts any name. Control characters in it could hide steps of a plan that the user has
    to approve."""
    hostile = Membership.from_states({"\x1b[2J\x1b[Hnothing to do": MemberState.DOWN})
    step = RestartMember("etcd-0", because="")
    ProgressPrinter().show(PlanBecameStale(1, step, Membership(), hostile))
    texts = (
        capsys.readouterr().out,
        plan_text(Plan("dev", hostile, ())),
        plan_text(Plan("dev", hostile, (PlannedStep(step, Membership(), hostile),)), details=True),
    )
    assert all("nothing to do" in text and "\x1b[2J" not in text for text in texts)
