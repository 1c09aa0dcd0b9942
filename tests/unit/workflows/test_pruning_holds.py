"""A kept copy stays unless a comparison, or its name, lets it go."""

from types import SimpleNamespace

import pytest

from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.pruned_copies import (
    Hold,
    JudgedCopy,
    PresentData,
    has_unique_data,
    is_covered,
)
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts.kept_layout import (
    BY_DESTROY,
    BY_HAND,
    OF_EARLIER_CLUSTER,
    OLD_NAME,
    reason_in_name,
)
from etcdpilot.workflows.backup.prune_copies import CopyPruner
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.kept_copies import with_earlier_clusters
from tests.unit.kept_copies import kept_copy


def judged(lost, path="/etcd/member.bak", hold=None, v2_keys=0, changed=0, **facts):
    keys = SimpleNamespace(
        lost=lost, changed=changed, keys_before=9, revision_before=1, revision_after=5
    )
    counts = Unknown("no space left") if lost is None else Known(keys)
    return JudgedCopy(kept_copy("a", path, **facts), counts, hold, v2_keys=v2_keys)


def test_v2_keys_and_a_higher_revision_count_without_a_comparison():
    copies = judged(0), judged(0, v2_keys=1), judged(None, revision=5), judged(None, revision=6)
    present = PresentData("a", serves=True, revision=5)
    assert [has_unique_data(each, present) for each in copies] == [False, True, False, True]


def test_an_answer_covers_only_the_loss_that_was_shown():
    later = judged(1), judged(2), judged(None), judged(1, hold=Hold.LAST_DATA)
    assert [is_covered(each, judged(1)) for each in later] == [True, False, False, False]
    assert not is_covered(judged(1, changed=1), judged(1))


@pytest.mark.parametrize(
    ("copy", "needs_name"),
    [
        (judged(None), True),
        (judged(None, problem="it has no database"), False),
        (judged(1, reason=BY_HAND), False),
        (judged(1, "/etcd.old", reason=BY_HAND), True),
        (judged(1, "/etcd.shop-20270102T105909Z", reason=BY_DESTROY), True),
        (judged(None, problem="it has no database", reason=BY_DESTROY), True),
        (judged(1, "/etcd.shop-20270102T105909Z", reason=OF_EARLIER_CLUSTER), True),
        (judged(0, "/etcd.old", reason=BY_HAND), False),
    ],
)
def test_what_may_be_anything_needs_its_name(copy, needs_name):
    site = CopySite.at(None, MemberLocation("a", {}, "/etcd", LogSource()))
    assert CopyPruner(Inventory(), [site], None).needs_name(copy) is needs_name


def test_only_whole_words_make_an_old_name():
    endings = ("-backend", "-gold", ".backup", "_old2", ".20240101")
    assert list(filter(OLD_NAME.fullmatch, endings)) == [".backup", "_old2", ".20240101"]


def test_the_name_of_a_copy_tells_what_has_renamed_it():
    names = ("etcd.shop-20270102T105909Z", "etcd.aside-20270102T105909Z", "etcd.bak-20270102")
    assert list(map(reason_in_name, names)) == [BY_DESTROY, "repair", BY_HAND]


def test_only_an_id_that_the_cluster_never_had_makes_a_copy_that_of_an_earlier_one():
    present, former = SimpleNamespace(cluster_id="a"), SimpleNamespace(cluster_id="b")
    state = SimpleNamespace(identity=lambda: present, former=lambda: [former])
    copies = [kept_copy("m", "/x", reason=BY_DESTROY, cluster_id=x) for x in ("a", "b", "", "c")]
    reasons = [each.kept.reason for each in with_earlier_clusters(copies, state)]
    assert reasons == [BY_DESTROY, BY_DESTROY, BY_DESTROY, OF_EARLIER_CLUSTER]
    state.identity = lambda: None
    assert [*with_earlier_clusters(copies, state)] == copies
