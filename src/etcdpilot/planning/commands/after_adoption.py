"""Recognizes members whose machines have new addresses, and says what follows an adoption."""

from collections.abc import Sequence
from copy import replace
from datetime import datetime

from etcdpilot.model.addresses import MemberUrl, bracketed, is_address
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.planning.commands.adoption import (
    AdoptedMember,
    AdoptionCandidate,
    FoundIdentity,
    substituted,
)


def address_of(adopted: AdoptedMember) -> str:
    return MemberUrl.parse(adopted.member.peer_urls[0]).host


def has_moved(adopted: AdoptedMember) -> bool:
    """Tell whether its host was reached at another address than the one it cannot listen on."""
    start = adopted.reading.start if adopted.reading else None
    crash = start.log_report.crash if start else None
    if crash is None or works(adopted) or address_of(adopted) == adopted.member.login.host:
        return False
    return "cannot assign requested address" in crash.line


def works(adopted: AdoptedMember) -> bool:
    reading = adopted.reading
    return bool(reading and (reading.status or reading.start is None or reading.refuses_login))


def at_new_addresses(found: FoundIdentity) -> FoundIdentity:
    """If most machines have lost the addresses in their options, use those of their logins."""
    moved = [each for each in found.members if has_moved(each)]
    if len(moved) < 2 or 2 * len(moved) <= len(found.members):
        return found
    return replace(found, members=tuple(at_login(x) if x in moved else x for x in found.members))


def at_login(adopted: AdoptedMember) -> AdoptedMember:
    member = adopted.member
    addresses = {bracketed(address_of(adopted)): bracketed(member.login.host)}
    options = dict(member.options)
    for name in [each for each in options if each.endswith("-urls")]:
        options[name] = substituted(options[name], addresses)
        is_changed = options[name] != member.options[name]
        if is_changed and name.startswith("listen-") and not is_address(member.login.host):
            options[name] = str(
                replace(MemberUrl.parse(member.urls_or_default(name)[0]), host="0.0.0.0")
            )
    return replace(adopted, member=replace(member, options=options))


def expired_files(
    readings: Sequence[AdoptionCandidate], now: datetime
) -> tuple[UsedCertificate, ...]:
    return tuple(x for each in readings for x in each.certificates if x.has_expired(now))


def advice_after(found: FoundIdentity, expired: Sequence[UsedCertificate]) -> Remedy:
    """Advise nothing if all members work. Only here is the new address of a single member known."""
    member = found.members[0].member
    if len(found.members) == 1 and has_moved(found.members[0]):
        update = Command("member update {} {}", member.name, member.login.host)
        return Remedy(f"Give {member.name} the new address of its machine:", update)
    is_broken = expired or found.separate or not all(map(works, found.members))
    return USE_REPAIR if is_broken else Remedy()
