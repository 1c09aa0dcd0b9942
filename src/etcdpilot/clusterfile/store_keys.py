"""The keys of a cluster file that say where backups and the state are stored."""

from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, Field

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.pod_section import ObjectName
from etcdpilot.clusterfile.sections import LocalPath, Section, WebAddress, Word, optional

Store = Annotated[str, AfterValidator(fields.store)]


def as_keys(value: Any) -> Any:
    """Make a list with one public key in each item."""
    from etcdpilot.libs.envelope.age_keys import split_public_keys

    texts = [value] if isinstance(value, str) else value
    if isinstance(texts, list) and all(isinstance(text, str) for text in texts):
        return [key for text in texts for key in split_public_keys(text)]
    return value


Recipients = Annotated[
    list[Annotated[str, AfterValidator(fields.recipient)]],
    Field(min_length=1, max_length=100),
    BeforeValidator(as_keys),
]
Signers = Annotated[list[Annotated[str, AfterValidator(fields.signer)]], BeforeValidator(as_keys)]


class StoreAddressSection(Section):
    store: Store | None = optional(
        "file:///path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix. Default: beside the cluster "
        "file, in the state directory."
    )
    endpoint: WebAddress | None = optional(
        "Address of the object store, if it is not the usual one."
    )
    region: Word | None = optional("Region of an S3 bucket.")
    account: Word | None = optional("Storage account of an Azure container.")
    credentials_file: LocalPath | None = optional(
        "For S3, a file in the format of the AWS tools. For Google, the key of a service account. For Azure, a "
        "connection string. Default: the provider's environment variables, or else the role of the pod or machine."
    )
    ca_file: LocalPath | None = optional(
        "CA certificate of the object store. Default: the CAs of the system."
    )


class StoreSection(StoreAddressSection):
    secret: ObjectName | None = optional(
        "In Kubernetes: Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3, and perhaps AWS_SESSION_TOKEN "
        "and ca.crt."
    )


class CopySection(StoreSection):
    """A second store, which gets a copy of each backup."""

    store: Store = Field(description="Its path or URL, as in `backup.store`.")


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
