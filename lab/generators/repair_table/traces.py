"""Compares what the moves of a real `repair` have done with what they do in the model."""

from etcdpilot.model.repair_picture import Cure, Move
from lab.generators.repair_table.cluster import Cluster, Member
from lab.generators.repair_table.effects import CLEARED, REBUILDS, Violation, phases

UNITS = {"works": "runs", "down": "down", "hung": "hung", "fails": "fails", "stuck": "stuck"}
DATA = {"sound": "current", "unknown": "current", "unusable": "none", "superseded": "old"}
DATA["given-up"] = "current"  # it is intact, and the move names those that give theirs up
# What these do depends on files and on answers, which no picture shows.
UNCOMPARED = (Cure.MEND, Cure.CORRECT, Cure.RENEW, Cure.REPLACE_HOST)


def deviation(move):
    """`move` is an entry of `moves` in the JSON of `repair`. Return "" if the model agrees."""
    cure, before, after = (
        Cure[move["cure"].upper().replace("-", "_")],
        move["before"],
        move["after"],
    )
    if after is None:
        return ""
    if before["quorum"] and not after["quorum"]:
        return f"{move['cure']} has cost the quorum"
    if cure in UNCOMPARED:
        return ""
    names = list(before["members"])
    places = tuple(str(names.index(each)) for each in move["members"])
    try:
        expected = phases(modelled(before, cure), Move(cure, places), given_up=places or ("",))[-1]
    except Violation as violation:
        return f"the model forbids {move['cure']}: {violation}"
    if expected.has_quorum and not after["quorum"]:
        return f"there is no quorum after {move['cure']}"
    if CLEARED.get(cure) in after["alarms"]:
        return f"the alarm is still raised after {move['cure']}"
    for name, member in zip(names, expected.members, strict=True):
        real = after["members"].get(name)
        is_known = before["quorum"] and cure not in REBUILDS  # else no member has given its list
        may_leave = cure is Cure.FREE_SPACE and member.seat == "learner"
        if real and is_known and not may_leave and differs(member, real):
            return f"{name} is {real['seat']}, {real['service']} after {move['cure']}"
    return ""


def differs(member, real):
    """A supervisor may start a member by itself."""
    return real["seat"] != member.seat or (member.serves and real["service"] != "works")


def modelled(picture, cure):
    """A rebuild has asked about each silent host."""
    hosts = {"up": "up", "lost": "lost", "silent": "lost" if cure in REBUILDS else "silent"}
    members = (
        Member(hosts[x["host"]], UNITS[x["service"]], DATA[x["data"]], x["seat"])
        for x in picture["members"].values()
    )
    return Cluster(tuple(members), frozenset(picture["alarms"]))
