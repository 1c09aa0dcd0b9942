"""The choice of a history covers only the writes that the person was told of."""

from etcdpilot.model.consent import Consent
from etcdpilot.model.reports.copies import as_shown
from etcdpilot.model.reports.raft_logs import RaftLog
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.workflows.change.gate import until_history_is_chosen
from tests.unit.data_copies import changed, data_copy
from tests.unit.doctor_evidence import NOTHING_TO_DO, cluster_evidence
from tests.unit.tables import cases

KEPT = data_copy("m1", "c1", revision=9, leader=1, url="https://m1")
OTHER = data_copy("m2", "c2", revision=7, log=RaftLog(2, 20, 20, written=20))
ANSWER = Consent(("m1",), (as_shown(OTHER),))


@cases(
    "consent, other, passes",
    {
        "no choice": (Consent(), OTHER, False),
        "only --accept-data-loss": (Consent(accepts_loss=True), OTHER, False),
        "the other history was chosen": (Consent(("m2",)), OTHER, False),
        "as it was shown": (ANSWER, OTHER, True),
        "a later key": (ANSWER, changed(OTHER, revision=8), False),
        "a later role": (ANSWER, changed(OTHER, log=RaftLog(2, 21, 21, written=21)), False),
        "a later election": (ANSWER, changed(OTHER, log=RaftLog(3, 21, 21, written=20)), True),
        "it was not shown": (
            Consent(("m1",), (as_shown(changed(OTHER, name="m3")),)),
            OTHER,
            False,
        ),
        "--member has no limit": (Consent(("m1",)), changed(OTHER, revision=8), True),
    },
)
def test_a_history_is_set_aside_only_as_far_as_it_was_shown(consent, other, passes):
    affected, evidence = (
        AffectedMembers(set_aside=frozenset({"m2"})),
        cluster_evidence(copies=(KEPT, other)),
    )
    held_back = until_history_is_chosen(NOTHING_TO_DO, affected, evidence, consent)
    assert (held_back is None) is passes
    assert passes or held_back.refusals
