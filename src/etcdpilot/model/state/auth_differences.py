"""How the authentication of a cluster, or of a backup, differs from the cluster file."""

from collections.abc import Iterator, Mapping

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.facts import DRIFT, Ailment
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.users import ROOT, AuthObservation, AuthSpec

OPEN = "Authentication is disabled, so every client can read and write all keys."
CLOSED = "Authentication is enabled, so clients without a user are refused."


class AuthDifferences(Struct, frozen=True):
    """`by_hand`: the cluster file has no `auth`, and no restore has caused them."""

    sentences: tuple[str, ...]
    remedy: Remedy
    by_hand: bool = False
    ailment: Ailment | None = None
    is_only_in_etcd: bool = False  # authentication is enabled, and the cluster file has no `auth`


def auth_differences(
    wanted: AuthSpec | None,
    found: AuthObservation,
    *,
    was_enabled: bool,
    other_passwords: tuple[str, ...] = (),
) -> AuthDifferences | None:
    """`was_enabled`: before a restore. It is what counts if the cluster file has no `auth`."""
    expected = was_enabled if wanted is None else wanted.enabled
    sentences = [CLOSED if found.enabled else OPEN] if found.enabled != expected else []
    if wanted is None:
        verb = "disable" if found.enabled else "enable"
        remedy = Remedy(
            f"If that is intended, say so with `auth` in the cluster file. Otherwise {verb} it:",
            Command("ctl -- auth {}", verb),
        )
        differences = AuthDifferences(tuple(sentences), remedy, is_only_in_etcd=found.enabled)
        return differences if sentences else None
    if wanted.enabled:
        users = {each.name: set(each.roles) for each in wanted.users}
        sentences += compared("user", users, {name: set(roles) for name, roles in found.users})
        roles = {each.name: set(each.grants) for each in wanted.roles}
        sentences += compared("role", roles, {each.name: set(each.grants) for each in found.roles})
    sentences += [
        f"The password of {quoted(name)} is not the one in its file." for name in other_passwords
    ]
    remedy = DRIFT.steps("To make authentication match the cluster file")
    return AuthDifferences(tuple(sentences), remedy, ailment=DRIFT) if sentences else None


def compared(kind: str, wanted: Mapping[str, object], found: Mapping[str, object]) -> Iterator[str]:
    for what, names in (
        ("Missing", wanted.keys() - found.keys()),
        ("Not in the cluster file", found.keys() - wanted.keys() - {ROOT}),
        (
            "With other permissions",
            {name for name in wanted.keys() & found.keys() if wanted[name] != found[name]},
        ),
    ):
        if names:
            plural = "s" if len(names) > 1 else ""
            yield f"{what}: the {kind}{plural} {listed(tuple(map(quoted, sorted(names))))}."
