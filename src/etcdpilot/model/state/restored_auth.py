"""Describes the users and roles with which a restored cluster starts: those of its cluster file.

They are written into the snapshot before it is unpacked. So no member ever serves with the
authentication of the backup, and no watch can begin that the cluster file would deny.
"""

from dataclasses import dataclass, field

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.users import RoleSpec

NO_PASSWORD_HASH = ""


@dataclass(frozen=True, slots=True)
class RestoredAuth:
    """Is settled once, so that all members get the same tables, also after an interruption."""

    enabled: bool
    roles: tuple[RoleSpec, ...]
    users: tuple[tuple[str, tuple[str, ...]], ...]  # each name with its roles, also root
    # By user, the bcrypt hash that takes the place of the snapshot's. Dropped at the start.
    hashes: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    changes: tuple[str, ...] = ()  # how the snapshot differs, in sentences; empty if it does not
    unset: tuple[str, ...] = ()  # users whose applied password this machine does not have

    @property
    def about_unset(self) -> Remedy:
        """Say whose password cannot be set, and how to do that. It is empty if all can."""
        if not self.unset:
            return Remedy()
        return Remedy(
            f"The password file of {listed(tuple(map(quoted, self.unset)))} is missing, unreadable, or has an edit "
            "that is not applied. Such a user has its password from the restored data, or none if it is not in there.",
            "To set the password, correct the file, and run:",
            Command("apply"),
        )
