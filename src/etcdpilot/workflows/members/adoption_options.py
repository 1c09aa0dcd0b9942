"""Holds the options of an adoption, which every repair carries and few of them use."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class AdoptionOptions:
    """The arguments of `adopt`. `ca_key`: a file on this machine, or empty. `to_leave`: the members
    will move to other hosts, so static pods are described among services."""

    hosts: tuple[str, ...]
    name: str = ""  # empty: the one that etcdpilot gave it, or else prod
    identity: str = ""
    accept_new: bool = False
    ca_key: str = ""
    to_leave: bool = False
    user: str = ""  # of etcd
    password: str = field(default="", repr=False)
    etcd_dir: str = ""
