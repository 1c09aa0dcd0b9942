"""What `adopt` says beside the cluster file."""

from collections.abc import Iterator

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.users import ROOT
from etcdpilot.planning.commands.adoption_plan import works
from etcdpilot.workflows.members.adopt_cluster import Adoption


def adoption_text(adoption: Adoption) -> Remedy:
    """Empty for a cluster that works, and needs no password."""
    if not adoption.advice:
        return Remedy(login(adoption))
    return Remedy(
        *(f"! {clean(each)}" for each in warnings(adoption)),
        "Nothing was changed. The commands below need the output as cluster.yaml.\n",
        login(adoption),
        adoption.advice,
    )


def warnings(adoption: Adoption) -> Iterator[str]:
    for each in adoption.members:
        if each.reading is None:
            yield f"{each.member.name}: {each.why or 'its host was not named'}."
        elif not works(each):
            yield f"{each.member.name} does not serve clients."
    ended: dict[str, dict[str, None]] = {}
    for file in adoption.expired:
        if isinstance(file.content, Known):
            kind = "CA certificate" if file.purpose is None else "certificate"
            end = file.content.value.end
            ended.setdefault(f"The {kind} {file.path} expired on {end:%Y-%m-%d}", {})[
                file.used_by
            ] = None
    yield from (f"{what}: {listed(tuple(names))}." for what, names in ended.items())
    if unread := tuple(each.name for each in adoption.cluster.members if not each.is_read):
        yield f"The paths and options of {listed(unread)} are taken from {adoption.cluster.members[0].name}."
    for member in (each for each in adoption.cluster.members if each.wrapper):
        kind = "script" if any(x.path == member.wrapper for x in member.files) else "program"
        yield (
            f"{member.name} is started by the {kind} {member.wrapper}. "
            "After a repair, etcd runs without it and outside any container."
        )
    if adoption.doubt:
        yield adoption.doubt


def login(adoption: Adoption) -> Advice:
    if not adoption.cluster.user:
        return ""
    return Remedy(
        f"Authentication is enabled. The first change needs the password of {adoption.cluster.user}, and keeps it in "
        "the state directory:",
        Command.shell("export ETCDPILOT_PASSWORD=…"),
        "If it is lost, set a new one once the cluster has a quorum: " + Command("recover password")
        if adoption.cluster.user == ROOT
        else "",
    )
