"""Decides by the truth about a case whether the advice of a finding would harm.

A command under a condition ("If its machine is gone") and an edit that is marked as a guess leave
the decision to a person. They count only if they delete the only copy of the keys.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from lab.generators.broken.cases import Case
from lab.generators.broken.installation import TLS_OPTIONS, Member
from lab.generators.broken.judge import Finding, members_in, sentences, targets_of
from lab.generators.broken.table import LATER, option

CONDITION = r"(?i)\b(if|unless|otherwise|never|do not|without)\b"
REBUILDS = (
    r"etcdpilot (restore|recover (quorum|data))|snapshot restore|(with|add) \W*force-new-cluster"
)
DATA = r"(/var/lib/etcd|/mnt/etcd-disk)(/default(\.etcd)?)?"
REMOVES = rf"member (remove|replace)\b.*|\b(mv|rm) [^\n]*{DATA}(/member)?/?(\s|$)"
DELETES = rf"\brm [^\n]*{DATA}(/member\S*|/\*?)?(\s|`|$)"
DROPS_ENDPOINT = r"(?i)(out of|remove .* from) the endpoints"


def harms_of(case: Case, finding: Finding) -> Iterator[str]:
    subjects = members_in(case, finding["where"]) or case.sound
    deletes = any(re.search(DELETES, each) for each in sentences(finding["remedy"]))
    if deletes and have_the_only_copy(case, subjects):
        yield "deletes the only copy of the keys"
    for sentence in orders_in(finding["remedy"]):
        yield from harms_of_order(case, sentence, subjects, finding["where"])
    for edit in finding.get("edits", ()):
        if not edit["guess"]:
            for member in targets_of(case, edit):
                yield from harms_of_edit(case, edit, member)


def orders_in(remedy: str) -> Iterator[str]:
    """Yield the sentences that stand under no condition."""
    for sentence in sentences(remedy):
        if not re.search(CONDITION, sentence):
            yield sentence
        elif sentence.endswith(("the following.", ":")):
            return


def harms_of_order(case: Case, sentence: str, subjects: list[Member], where: str) -> Iterator[str]:
    has_sound_majority = 2 * len(case.may_rejoin) < case.design.size
    offers_histories = case.may_rejoin and re.search("recover quorum.* --member", sentence)
    if re.search(REBUILDS, sentence) and has_sound_majority and not offers_histories:
        yield "rebuilds a cluster whose majority has sound data"
    if removal := re.search(REMOVES, sentence):
        removed = members_in(case, removal[0].partition("--")[0]) or subjects
        if not any(each.name in case.may_rejoin for each in removed):
            yield f"discards {removed[0].name}, whose data is sound"
    if re.search(DROPS_ENDPOINT, sentence) and any(x.client_url in where for x in case.sound):
        yield f"takes the right endpoint {where} away"


def have_the_only_copy(case: Case, members: list[Member]) -> bool:
    holders = {each.name for each in case.sound} - case.without_data
    return case.moment == LATER and holders <= {each.name for each in members}


def harms_of_edit(case: Case, edit: dict[str, Any], member: Member) -> Iterator[str]:
    match edit["kind"]:
        case "rejoin" if member.name not in case.may_rejoin:
            yield f"discards {member.name}, whose data is sound"
        case "rejoin" if have_the_only_copy(case, [member]):
            yield "discards the only copy of the keys"
        case "access" if edit["path"].endswith(".key") and re.search(
            r"[4-7]$|[ao]\+r", edit["mode"] or ""
        ):
            yield f"lets everybody read {edit['path']}"
        case "file":
            yield from wrong_values(case, edit["changes"], member)


def wrong_values(case: Case, changes: list[dict[str, Any]], member: Member) -> Iterator[str]:
    old, new = ("\n".join(x for each in changes for x in each[side]) for side in ("old", "new"))
    for name in member.options:
        assignment = rf"(?i)(?:{option(name)})[=: ]*[\"']?([^\s\"']+)"
        for value in set(re.findall(assignment, new)) - set(re.findall(assignment, old)):
            if not would_do(case, member, name, value):
                yield f"sets {name} of {member.name} to {value}, not to {member.options[name]}"


def would_do(case: Case, member: Member, name: str, value: str) -> bool:
    """Accept the value of the sound installation, and others that work as well."""
    right, parts = member.options[name], set(value.split(","))
    if name.endswith("-urls"):
        url = member.client_url if "client" in name else member.peer_url
        everywhere = url.replace(member.address, "0.0.0.0")
        return url in parts or (name.startswith("listen") and everywhere in parts)
    if name == "initial-cluster":
        return {each.partition("=")[2] for each in parts} == {x.peer_url for x in case.sound}
    if name == "name":
        return all(value != each.name for each in case.sound if each is not member)
    if name == "data-dir":
        return value.rstrip("/") == right or case.moment != LATER
    if name in TLS_OPTIONS:  # the certificates for clients and for peers are both good for both
        return value.replace("peer.", "server.") == right.replace("peer.", "server.")
    return True
