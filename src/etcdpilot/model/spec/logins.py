"""How to log in to a host over SSH."""

from enum import Enum

from msgspec import Struct

from etcdpilot.model.addresses import bracketed


class HostKeys(Enum):
    AS_CONFIGURED = "as-configured"  # strict, unless ~/.ssh/config says accept-new
    STRICT = "strict"
    ACCEPT_NEW = "accept-new"


class Ssh(Struct, frozen=True):
    """How to log in to a host. For an empty `user` or `identity`, ~/.ssh/config and the agent
    decide."""

    user: str
    port: int
    identity: str
    host_keys: HostKeys
    jump: str
    sudo_password_file: str = ""  # on this machine


class HostArgument(Struct, frozen=True):
    """The parts of `[NAME=][USER@]HOST[:PORT]`. Missing ones are empty, or 0."""

    name: str
    user: str
    host: str
    port: int

    @property
    def spelled(self) -> str:
        """As it is typed."""
        place = f"{bracketed(self.host)}:{self.port}" if self.port else self.host
        named = f"{self.name}=" if self.name else ""
        return f"{named}{self.user}@{place}" if self.user else f"{named}{place}"
