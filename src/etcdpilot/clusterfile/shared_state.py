"""The section `state` of a cluster file."""

from typing import Annotated

from pydantic import AfterValidator, Field

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.backup_stores import Recipients, Store, StoreAddressSection
from etcdpilot.clusterfile.sections import optional


class StateSection(StoreAddressSection):
    """Keeps the state in a store, encrypted, so that several people, timers and CI jobs can manage
    the cluster. After a change of this section, run `etcdpilot state share`."""

    store: Store = Field(
        description="/path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix."
    )
    encrypt_to: Recipients = Field(
        description="Public keys of age or SSH. Whoever has one of the private keys can read and change the state."
    )
    signed_by: Annotated[str, AfterValidator(fields.signer)] | None = optional(
        "Added when the state is shared. A state that this key has not signed is refused."
    )
