"""The section `state` of a cluster file: where a team keeps the state, and who can read it."""

from msgspec import Struct

from etcdpilot.model.spec.backup_settings import StoreSpec

KEYS_VARIABLE = "ETCDPILOT_DECRYPT_WITH"


class SharedStateSpec(Struct, frozen=True):
    """`signed_by`: empty until `state share` has written it."""

    place: StoreSpec
    encrypt_to: tuple[str, ...]
    signed_by: str = ""
