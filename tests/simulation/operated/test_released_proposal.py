"""Today's operator honours the approval of a plan that a released one has proposed."""

import base64
import json

import pytest

from lab.generators.simulate.variants import OLD
from tests.released.program import HERE, releases_with
from tests.released.proposal import owner_with_proposal, state_secret, stored_by

RECORDED_ETCD = "3.5.35"


def ids_in(stored):
    identity = stored["records"]["identity.json"]
    return [identity["cluster_id"], *dict(identity["member_ids"]).values()]


def put_in_place(owner, text):
    """Replace today's resource and proposal by the recorded ones, with this cluster's IDs and its
    release of etcd."""
    text = text.replace(RECORDED_ETCD, OLD)
    today = stored_by(owner)
    for old, new in zip(ids_in(json.loads(text)), ids_in(today), strict=True):
        text = text.replace(old, new)
    recorded, secret = json.loads(text), state_secret(owner)
    for name in today["records"]:
        del secret["data"][name]
    for name, record in recorded["records"].items():
        secret["data"][name] = base64.b64encode(json.dumps(record).encode()).decode()
    for document in (secret, recorded["resource"]):
        owner.world.kubernetes.objects.put(document)
    owner.restart_operator()


@pytest.mark.parametrize("release", releases_with("kubernetes/proposal.json"))
def test_the_proposal_of_a_release_waits_and_runs_with_its_digest(site, release):
    owner = owner_with_proposal(site)
    put_in_place(owner, (HERE / release / "kubernetes/proposal.json").read_text())
    digest, advice = owner.status["approval"]["digest"], owner.status["nextStep"]
    owner.round()
    assert (owner.status["approval"]["digest"], owner.status["workingVoters"]) == (digest, 2)

    owner.follow(advice)
    owner.round()

    approval = owner.status["approval"]
    assert (approval["digest"], approval["state"]) == (digest, "Done")
    assert owner.status["workingVoters"] == 3
