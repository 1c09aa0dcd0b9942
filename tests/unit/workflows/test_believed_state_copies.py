"""Without members, only a signature or the user vouches for a copy of the state."""

import json
from datetime import UTC, datetime

import pyrage
import pytest

from etcdpilot.libs.envelope.age_keys import identities_in, recipient_of
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import BACKUP_SIGNING, CLIENT_CA, IDENTITY, Identity, SigningKey
from etcdpilot.state.sealed_copy import new_key, seal_state
from etcdpilot.workflows.state.stored_states import StateRequest, believed_copy

NOW = datetime(2026, 1, 1, tzinfo=UTC)
PRIVATE, PUBLIC = new_key()
OURS = SigningKey(*new_signing_key(), NOW)


def copy_signed_by(signer, folder):
    with locked(StateFolder(folder), "backup save", NOW) as state:
        state.write(IDENTITY, Identity("prod", "token", "1", (), formed=True))
        state.write(CLIENT_CA, b"ours")
        state.write(BACKUP_SIGNING, signer)
        return seal_state(state, PUBLIC)


def choose(copies, *, answer):
    told = []
    request = StateRequest((PRIVATE,), Command("restore latest"), lambda _: answer, told.append)
    return believed_copy(copies, (OURS.public,), request)[0], bool(told)


@pytest.mark.parametrize("flaw", ["unsigned", "other signer", "changed"])
def test_an_unproven_copy_needs_a_yes_and_never_displaces_a_signed_one(tmp_path, flaw):
    signed = copy_signed_by(OURS, tmp_path)
    document = json.loads(pyrage.decrypt(signed, identities_in(PRIVATE)))
    changed = json.dumps(document | {CLIENT_CA.name: "b3RoZXI="}).encode()
    unproven = {
        "unsigned": copy_signed_by(None, tmp_path),
        "other signer": copy_signed_by(SigningKey(*new_signing_key(), NOW), tmp_path),
        "changed": pyrage.encrypt(changed, [recipient_of(PUBLIC)]),
    }[flaw]
    with pytest.raises(Refused):
        choose([("2", unproven)], answer=False)
    assert choose([("2", unproven)], answer=True) == ("2", False)
    assert choose([("1", signed), ("2", unproven)], answer=True) == ("1", True)
