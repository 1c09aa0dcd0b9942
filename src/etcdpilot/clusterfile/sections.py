"""The types of the values in a cluster file, and what all its sections have in common.

`schema.py` has the sections. Large ones have their own modules.
"""

import os
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Literal, Self, cast

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, WithJsonSchema

from etcdpilot.clusterfile import fields
from etcdpilot.model.spec.logins import HostKeys, Ssh

FLAGS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


def hyphened(field: str) -> str:
    return field.replace("_", "-")


def read_flag(value: Any) -> Any:
    # Only for keys that are true or false. Elsewhere `off` is a text, as in `mode: off`.
    return FLAGS.get(value.lower(), value) if isinstance(value, str) else value


def from_text(read: Callable[[str], object]) -> BeforeValidator:
    """Convert a value that is written as one text. Lists and mappings stay as they are."""
    return BeforeValidator(lambda value: read(value) if isinstance(value, str) else value)


def joined(value: Any) -> Any:
    """A list of texts in the form that etcd expects: joined by commas."""
    if isinstance(value, list) and all(isinstance(item, str) for item in value):
        return ",".join(value)
    return value


def split_at_commas(value: Any) -> Any:
    """etcdctl and etcd take several URLs in one text."""
    texts = [value] if isinstance(value, str) else value
    if isinstance(texts, list) and all(isinstance(text, str) for text in texts):
        return [part.strip() for text in texts for part in text.split(",")]
    return value


def _pattern(expression: str) -> Any:
    return Field(json_schema_extra={"pattern": f"^({expression})$"})


Flag = Annotated[bool, BeforeValidator(read_flag), Field(strict=True)]
Name = Annotated[str, AfterValidator(fields.name), _pattern(fields.NAME.pattern)]
Host = Annotated[str, AfterValidator(fields.host)]
CertificateName = Annotated[str, AfterValidator(fields.certificate_name)]
Url = Annotated[str, AfterValidator(fields.url), _pattern("https?://[^/]+:[0-9]+/?")]
Port = Annotated[
    int, from_text(fields.port), Field(json_schema_extra={"minimum": 1, "maximum": 65535})
]
Count = Annotated[int, from_text(fields.count), Field(json_schema_extra={"minimum": 1})]
RemotePath = Annotated[str, AfterValidator(fields.remote_path), _pattern(r"/[A-Za-z0-9._+@/-]+")]
OwnDirectory = Annotated[
    str, AfterValidator(fields.own_directory), _pattern(r"/[A-Za-z0-9._+@/-]+")
]
GivenPath = Annotated[str, AfterValidator(fields.given_path)]
LocalPath = Annotated[str, AfterValidator(fields.local_file)]
ArchivePath = Annotated[str, AfterValidator(fields.archive)]
WebAddress = Annotated[str, AfterValidator(fields.web_address)]
SshUser = Annotated[str, AfterValidator(fields.ssh_user)]
SystemUser = Annotated[str, AfterValidator(fields.system_user)]
Jump = Annotated[str, AfterValidator(fields.jump)]
Unit = Annotated[str, AfterValidator(fields.unit)]
Interface = Annotated[str, AfterValidator(fields.interface)]
FileName = Annotated[str, AfterValidator(fields.file_name)]
CertificateFile = Annotated[str, AfterValidator(fields.file_name_or_path)]
Word = Annotated[str, AfterValidator(fields.word)]
PackageName = Annotated[str, AfterValidator(fields.package)]
SubjectPart = Annotated[str, AfterValidator(fields.subject_part)]
Organisation = Annotated[str, AfterValidator(fields.organisation)]
ANY_SCALAR = WithJsonSchema({"type": ["string", "number", "boolean"]})
SettingValue = Annotated[str, AfterValidator(fields.setting_value), ANY_SCALAR]
OptionValue = Annotated[
    str,
    BeforeValidator(joined),
    AfterValidator(fields.option_value),
    WithJsonSchema({"type": ["string", "number", "boolean", "array"], "items": {"type": "string"}}),
]
Duration = Annotated[
    timedelta,
    from_text(fields.duration),
    WithJsonSchema(
        {
            "type": "string",
            "pattern": "^([0-9.]+ ?[A-Za-z]+ ?)+$",
            "examples": ["10y", "90d", "12h"],
        }
    ),
]
MemberId = Annotated[
    str,
    AfterValidator(fields.member_id),
    WithJsonSchema({"type": ["string", "integer"], "pattern": "^[0-9a-fA-F]{1,16}$"}),
]
VersionText = Annotated[
    str,
    AfterValidator(fields.version),
    WithJsonSchema({"type": "string", "pattern": r"^v?[0-9]+\.[0-9]+\.[0-9]+$"}),
]
Digest = Annotated[str, AfterValidator(fields.digest_or_published)]
KeyWord = Literal["ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "rsa-3072", "rsa-4096"]


def optional(description: str, default: str | int | None = None) -> Any:
    """An optional key. `default` is the value that `defaults.py` adds, shown by editors and in the
    reference. Other defaults are part of the description."""
    extra: dict[str, Any] = {} if default is None else {"default": default}
    return Field(None, description=description, json_schema_extra=extra)


class Section(BaseModel):
    model_config = ConfigDict(
        extra="forbid", frozen=True, alias_generator=hyphened, defer_build=True
    )

    @classmethod
    def merged(cls, shared: Self | None, own: Self | None) -> Self:
        """Let the keys of `own` override the shared ones. Mappings are joined."""
        values = dict(shared or ())
        for key, value in own or ():
            if value is not None:
                values[key] = (values.get(key) or {}) | value if isinstance(value, dict) else value
        return cast(Self, cls.model_construct(**values))


class SshSection(Section):
    """How to log in to the hosts. Without these settings, ~/.ssh/config and the agent decide."""

    user: SshUser | None = optional("User name. Must be root, or be allowed to use `sudo`.")
    port: Port | None = optional("SSH port. Default: as in ~/.ssh/config, or 22.")
    identity: LocalPath | None = optional("Private key.")
    host_keys: Literal["strict", "accept-new"] | None = optional(
        "strict: the key of a host must be in known_hosts. accept-new: keys of new hosts are accepted "
        "and recorded. Default: accept-new if ~/.ssh/config says so, otherwise strict."
    )
    jump: Jump | None = optional(
        "Jump hosts, as in ProxyJump: user@host:port, separated by commas."
    )
    sudo_password_file: LocalPath | None = optional(
        "File with mode 0600 that holds the password for `sudo`. It is read only if sudo asks. Default: "
        "the password is asked for on the terminal. $ETCDPILOT_SUDO_PASSWORD_FILE and $ETCDPILOT_SUDO_PASSWORD "
        "override it."
    )


def fill_ssh(own: SshSection | None, shared: SshSection | None, folder: str) -> Ssh:
    given = SshSection.merged(shared, own)
    return Ssh(
        user=given.user or "",
        port=given.port or 22,
        identity=absolute_path(folder, given.identity),
        host_keys=HostKeys(given.host_keys or HostKeys.AS_CONFIGURED),
        jump=given.jump or "",
        sudo_password_file=absolute_path(folder, given.sudo_password_file),
    )


def absolute_path(folder: str, path: str | None) -> str:
    """The absolute path for one in the cluster file, which may begin with `~` or be relative to the
    file's folder. It is empty if the file has none."""
    if not path:
        return ""
    if ".." in Path(path).parts:
        return os.path.normpath(Path(folder).resolve() / Path(path).expanduser())
    return str(Path(folder) / Path(path).expanduser())
