"""Tells, line by line, which refusals in a log come from etcdpilot's own checks.

Most probes sign their handshake with a server name. The others are known by the line beside them.
"""

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from etcdpilot.catalog.tally import PAUSE, KnownLine, RefusedCaller
from etcdpilot.model.unreachable import PROBE_NAME, RELAY_NAME

FEW = 10  # refusals in a minute; a real peer or client retries more often
TOGETHER = 2  # seconds between the probes of one check
UNTIL_RELAY = 10  # seconds in which gRPC fails before it gets its relay
ANONYMOUS, GATEWAY = ROUTINE_PROBES = ("no-client-certificate", "gateway-common-name")
OF_GRPC = ("unsupported-key", "rejected", "certificate-refused", "no-common-cipher")
ADDRESS = re.compile(r'(?:remote-addr\W{1,4}?|from ")([\d.]+|\[[\w:.%]+\]):\d')


@dataclass(slots=True)
class LoggedRefusal:
    line: KnownLine
    caller: RefusedCaller = RefusedCaller.OTHER

    @property
    def entry(self) -> str:
        return self.line.match.entry.id

    @property
    def second(self) -> float:
        return self.line.time.at.timestamp() if self.line.time.at else 0

    @property
    def address(self) -> str:
        named = ADDRESS.search(self.line.text)
        return named[1] if named else ""


def with_callers(lines: Sequence[KnownLine]) -> Iterator[tuple[KnownLine, RefusedCaller]]:
    refusals = list(map(LoggedRefusal, lines))
    by_source = defaultdict(list)
    for refusal in sorted(refusals, key=lambda x: x.second):
        by_source[refusal.line.source].append(refusal)
    for of_member in by_source.values():
        signed = [x for x in of_member if PROBE_NAME in x.line.text or RELAY_NAME in x.line.text]
        for refusal in signed:
            refusal.caller = RefusedCaller.OWN
        mark_failures_of_grpc(of_member)
        mark_pairs(of_member, signed)
        for alike in left_by_kind(of_member):
            if alike[0].line.match.entry.by_probes:
                mark_rare(alike, {each.address for each in signed})
    return ((each.line, each.caller) for each in refusals)


def left_by_kind(refusals: list[LoggedRefusal]) -> list[list[LoggedRefusal]]:
    groups = defaultdict(list)
    for each in refusals:
        if each.caller is RefusedCaller.OTHER:
            groups[each.entry, each.line.refused].append(each)
    return list(groups.values())


def mark_failures_of_grpc(refusals: list[LoggedRefusal]) -> None:
    """gRPC cannot sign a handshake, so the relay that takes over does it from the same address."""
    relays = defaultdict(list)
    for each in refusals:
        if RELAY_NAME in each.line.text:
            relays[each.address].append(each.second)
    for each in refusals:
        if each.entry in OF_GRPC and each.line.refused != "peer":
            seconds = relays[each.address]
            # On a busy machine, a look may end before it has its relay.
            slack = PAUSE if each.entry == "unsupported-key" else 0
            at = bisect_left(seconds, each.second - TOGETHER - slack)
            if at < len(seconds) and seconds[at] <= each.second + UNTIL_RELAY + slack:
                each.caller = RefusedCaller.OWN


def mark_pairs(refusals: list[LoggedRefusal], signed: list[LoggedRefusal]) -> None:
    """A check causes one refusal of each routine kind. The gateway's line, plain HTTP and a probe
    of a DNS name have no signature, so each line of another kind accounts for one of these."""
    kinds = left_by_kind(refusals)
    routine = [x for x in kinds if x[0].entry in ROUTINE_PROBES]
    if any(each.entry == ANONYMOUS and each.line.refused != "peer" for each in signed):
        routine = [x for x in routine if x[0].entry == GATEWAY]
    for alike in routine:
        others = [signed, *(each for each in routine if each is not alike)]
        mark_one_for_each(alike, max(others, key=len))
    for alike in kinds:
        if alike[0].entry == "scheme-mismatch":
            mark_one_for_each(alike, signed)


def mark_one_for_each(alike: list[LoggedRefusal], partners: list[LoggedRefusal]) -> None:
    """Partners count once in a second, so that two floods do not explain each other."""
    seconds = sorted({int(each.second) for each in partners})
    addresses = {each.address for each in partners}
    at = 0
    for each in alike:
        if each.address and addresses.isdisjoint((each.address, "")):
            continue
        at = bisect_left(seconds, int(each.second) - TOGETHER, at)
        if at < len(seconds) and seconds[at] <= each.second + TOGETHER:
            each.caller = RefusedCaller.ANY_CHECK
            at += 1


def mark_rare(alike: list[LoggedRefusal], own_addresses: set[str]) -> None:
    """Keep the lines of each burst, and the slower retries of a caller that is provably not us."""
    in_bursts: set[int] = set()
    for last in range(FEW, len(alike)):
        if alike[last].second - alike[last - FEW].second <= PAUSE:
            in_bursts.update(range(last - FEW, last + 1))
    callers = {alike[at].address for at in in_bursts} - {*own_addresses, ""}
    for at, each in enumerate(alike):
        if at not in in_bursts and not (own_addresses and each.address in callers):
            each.caller = RefusedCaller.ANY_CHECK
