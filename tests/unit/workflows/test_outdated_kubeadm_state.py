"""With kubeadm, a state is outdated only if the nodes know of a restore that it lacks."""

from unittest.mock import Mock

import pytest

from etcdpilot.model.state.generations import Authorship, Generation
from etcdpilot.model.state.restore_record import Former
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FORMER, IDENTITY, Identity
from etcdpilot.workflows.change.outdated_copies import state_outdatedness
from tests.unit.planning.kubeadm_inputs import NOW, inputs_of, node


@pytest.mark.parametrize(
    ("ours", "on_nodes", "advised"),
    [("a", "a", None), ("a", "ab", "b"), ("ab", "a", None), ("ab", "abc", "c"), ("ab", "ac", "c")],
)
def test_a_state_from_after_a_rebuild_without_a_file_is_not_outdated(
    tmp_path, ours, on_nodes, advised
):
    """Each letter is a cluster ID, and the present one is last."""
    state = StateFolder(tmp_path)
    state.assume(IDENTITY, Identity("prod", "token", ours[-1], (), formed=True))
    state.assume(FORMER, tuple(Former(each, "", NOW.isoformat()) for each in ours[:-1]))
    wanted = inputs_of(node(), node(), node()).wanted
    context = Mock(wanted=wanted, state=state, identity=state.identity())
    made = Authorship("pki rescue", "ann", "laptop", NOW)
    newest = Generation(3, "x", made, cluster_ids=tuple(on_nodes))

    outdated = state_outdatedness(context, None, newest)

    if advised is None:
        assert outdated is None
    else:
        assert f"`adopted.cluster-id` to `{advised}`" in str(outdated.remedy)
