"""The parts of the picture that are the same on all platforms."""

from copy import replace

from etcdpilot.model.edits import Rejoin, ServiceEdit
from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.repair_picture import Cure, Data, Move, Picture, Seat, ServiceState
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.state.member_state import Standing
from etcdpilot.planning.repair.classifier import classify
from etcdpilot.planning.repair.faults import cause_of
from etcdpilot.workflows.repair.repair_interface import Attempts
from etcdpilot.workflows.repair.step_finder import blocking_disk_fault
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    M2,
    after,
    copy_of,
    diagnosed,
    fault,
    installed,
)

HEALTHY, ONE_DOWN = cluster_evidence(), one_down(seen(2))
EXPIRED = fault("TLS-001", where="m1", stops=True)
START = ServiceEdit(M2, "etcd.service")
STARTED = after(Cure.START, START)


def classified(standing, diagnosis, attempts):
    """Classify m2 as an examined member with this standing, whose unit this run has touched."""
    member = MemberView(
        "m2",
        Seat.VOTER,
        standing,
        host=HostAccess.READ,
        installed=installed(2),
        examination=seen(2),
    )
    return classify(replace(diagnosis, members=(member,)), attempts).member("m2")


@cases(
    "copies, data",
    {
        "the quorum has its writes": ([copy_of(2, Relation.CONTAINS)], Data.SOUND),
        "the comparison has no result": ([copy_of(2, Relation.UNKNOWN)], Data.UNKNOWN),
        "it has other writes": ([copy_of(2, Relation.DIFFERS)], Data.UNKNOWN),
        "only others were compared": (
            [copy_of(n, Relation.CONTAINS) for n in (1, 3)],
            Data.UNKNOWN,
        ),
        "nothing was compared": ([], Data.UNKNOWN),
    },
)
def test_data_is_sound_only_if_a_comparison_has_proved_it(copies, data):
    assert (
        classified(
            Standing.DOWN, diagnosed(replace(ONE_DOWN, copies=copies_of(*copies))), Attempts()
        ).data
        is data
    )


@cases(
    "standing, findings, attempts, service",
    {
        "stopped": (Standing.DOWN, [], Attempts(), "DOWN"),
        "silent": (Standing.SILENT, [], Attempts(), "HUNG"),
        "stalled": (Standing.STALLED, [], Attempts(), "HUNG"),
        "started in vain": (Standing.DOWN, [fault()], STARTED, "FAILS"),
        "stalled again": (Standing.STALLED, [], STARTED, "FAILS"),
        "another was started": (Standing.DOWN, [], after(Cure.START, START, name="m3"), "DOWN"),
        "its port is taken": (Standing.DOWN, [fault("CLU-034")], STARTED, "DOWN"),
        "the cause is another's": (
            Standing.DOWN,
            [fault("CLU-034", where="m22")],
            STARTED,
            "FAILS",
        ),
        "a certificate has expired": (Standing.DOWN, [EXPIRED], STARTED, "DOWN"),
        "two causes": (Standing.DOWN, [EXPIRED, fault("CLU-034")], STARTED, "DOWN"),
        "it finds no leader": (Standing.NO_LEADER, [], STARTED, "DOWN"),
        "it may be cut off": (Standing.SILENT, [], STARTED, "HUNG"),
        "rejoined in vain": (Standing.DOWN, [], after(Cure.REJOIN, Rejoin(M2)), "STUCK"),
    },
)
def test_a_member_fails_only_after_a_start_and_without_a_cause(
    standing, findings, attempts, service
):
    assert classified(standing, diagnosed(ONE_DOWN, *findings), attempts).service.name == service


def test_no_member_counts_as_failing_without_a_quorum():
    assert classified(Standing.DOWN, diagnosed(all_down()), STARTED).service is ServiceState.DOWN


@cases(
    "kind, host, is_blocked",
    {
        "damaged data": (StartFault.WAL, {}, False),
        "a full disk": (StartFault.DISK_FULL, {"free_bytes": 0}, True),
        "a disk that has room again": (StartFault.DISK_FULL, {}, False),
        "little room, but no such error": (StartFault.WAL, {"free_bytes": 1}, False),
        "a read-only disk": (StartFault.WAL, {"is_read_only": True}, True),
        "a port in use": (StartFault.PORT, {}, True),
        "a locked database": (StartFault.LOCKED, {}, True),
    },
)
def test_no_member_rejoins_where_an_empty_one_could_not_start(kind, host, is_blocked):
    failed = MemberView(
        "m2", Seat.VOTER, Standing.DOWN, examination=seen(2, **host), faults=(Crash("", kind, ""),)
    )
    assert failed.blocks_rejoin is is_blocked


def alarmed(kind):
    return diagnosed(cluster_evidence(alarms=Known((Alarm(1, kind),))))


@cases(
    "diagnosis, changes",
    {
        "healthy": (diagnosed(HEALTHY), {}),
        "a warning": (diagnosed(HEALTHY, fault(severity=Severity.WARNING)), {}),
        "no quorum": (diagnosed(all_down()), {"has_quorum": False}),
        "NOSPACE": (alarmed(AlarmType.NOSPACE), {"is_full": True}),
        "CORRUPT": (alarmed(AlarmType.CORRUPT), {"is_corrupt": True}),
        "about to expire": (diagnosed(HEALTHY, fault("TLS-001")), {"has_other_faults": True}),
        "expired": (diagnosed(HEALTHY, EXPIRED), {"is_expired": True, "has_other_faults": True}),
        "two clusters": (
            diagnosed(
                replace(HEALTHY, copies=copies_of(data_copy("m1", "c1"), data_copy("m2", "c2")))
            ),
            {"histories": (("m1",), ("m2",))},
        ),
    },
)
def test_the_picture_has_the_faults_of_the_whole_cluster(diagnosis, changes):
    of_cluster = replace(classify(diagnosis, Attempts()), members=())
    assert of_cluster == replace(Picture((), has_quorum=True), **changes)


@cases(
    "evidence, is_distrusted",
    {
        "it serves without its disk": (cluster_evidence(starts=(seen(2, unmounted="/var"),)), True),
        "it serves from its disk": (cluster_evidence(starts=(seen(2),)), False),
        "it is stopped": (one_down(seen(2, unmounted="/var")), False),
    },
)
def test_a_member_that_serves_from_below_a_mount_point_is_distrusted(evidence, is_distrusted):
    disk = fault("DATA-021")
    diagnosis = diagnosed(evidence, fault(), fault("TLS-001"), disk)
    assert blocking_disk_fault(diagnosis) == (disk if is_distrusted else None)


@cases(
    "evidence, move, rule",
    {
        "an alarm": (HEALTHY, Move(Cure.FREE_SPACE), "DATA-005"),
        "an expiry": (HEALTHY, Move(Cure.RENEW), "TLS-001"),
        "the member's own fault": (HEALTHY, Move(Cure.START, ("m2",)), "DATA-016"),
        "a member without a finding": (HEALTHY, Move(Cure.START, ("m3",)), "CLU-004"),
        "the same in an outage": (all_down(), Move(Cure.START, ("m3",)), "CLU-003"),
        "no member": (HEALTHY, Move(Cure.MEND), "CLU-003"),
    },
)
def test_a_move_names_the_finding_that_it_answers(evidence, move, rule):
    of_cluster = [fault(each, where="cluster") for each in ("CLU-003", "DATA-005")]
    assert cause_of(diagnosed(evidence, *of_cluster, EXPIRED, fault("DATA-016")), move).rule == rule
