"""A script that prints, as JSON, what an operator stores while its proposal waits for approval.

It runs with the code and the simulated Kubernetes of a release, so it imports nothing from the
tests.
"""

import base64
import json

from lab.generators.simulate.operated.installation import operated_site, owner_of
from lab.generators.simulate.operated.sequences import happen
from lab.generators.simulate.variants import Variant


def owner_with_proposal(site):
    """A member has lost its data, and the operator may not replace it by itself."""
    owner = owner_of(site, Variant(in_pods=True))
    for name in ("manual repairs", "wipe"):
        happen(owner, name)
        owner.round()
    for _ in range(2):
        owner.round(after=400)
    assert owner.conditions["ApprovalNeeded"] == "True", owner.status
    return owner


def state_secret(owner):
    (secret,) = (
        each
        for each in owner.world.kubernetes.objects.all("Secret")
        if "identity.json" in each.get("data", ())
    )
    return secret


def stored_by(owner):
    """Return the resource, and the records of the state that the proposal refers to."""
    records = {
        name: json.loads(base64.b64decode(content))
        for name, content in state_secret(owner)["data"].items()
        if name.startswith(("identity", "proposals", "upkeep"))
    }
    return {"resource": owner.resource, "records": records}


if __name__ == "__main__":
    with operated_site() as opened:
        print(json.dumps(stored_by(owner_with_proposal(opened))))
