"""The section `upkeep` of a cluster file: what the automatic maintenance may change."""

from typing import Annotated, Literal

from pydantic import AfterValidator

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.file_problems import Report
from etcdpilot.clusterfile.sections import (
    Count,
    Duration,
    Host,
    Section,
    absolute_path,
    optional,
)
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.spec.upkeep_policy import Action, NotifySpec, TimeWindow, UpkeepPolicy

ActionWord = Literal["certificates", "defragment", "nospace", "learners", "replace"]


def time_window(text: str) -> str:
    TimeWindow.parse(text)
    return text


def file_with_url(text: str) -> str:
    """Refuse the URL itself, without repeating it."""
    if "://" in text:
        raise ValueError(
            "the URL is a secret; write it into a file with mode 0600, and give the path of that file"
        )
    return fields.local_file(text)


class NotifySection(Section):
    """How `upkeep run` tells people about problems, proposals and recoveries."""

    command: Annotated[str, AfterValidator(fields.command_line)] | None = optional(
        "Command on this machine that gets each message as JSON on its standard input."
    )
    apprise: Annotated[str, AfterValidator(file_with_url)] | None = optional(
        "Configuration file of the program apprise, with the addresses of mail, chat or webhook services. Needs the "
        "Python package `etcdpilot[notify]`."
    )


class UpkeepSection(Section):
    """What `upkeep run` may change without a person. It proposes everything else."""

    automatic: list[ActionWord] | None = optional(
        "certificates: renew them. defragment: return free space to the disks. nospace: make a full database writable again. "
        "learners: remove those that never started. replace: if the host of a member is gone, a new member on a spare "
        "host takes its place; in Kubernetes, a member that has lost its volume gets a new one. "
        "Default: certificates and defragment."
    )
    windows: list[Annotated[str, AfterValidator(time_window)]] | None = optional(
        "When changes may begin, in the time of this machine, such as Mon-Fri 01:00-05:00. Certificates are renewed at "
        "any time. Default: always."
    )
    changes_per_day: Count | None = optional(
        "How many changes may be made in 24 hours, apart from renewed certificates.",
        UpkeepPolicy().changes_per_day,
    )
    spare: list[Host] | None = optional(
        "Hosts that are ready for members whose own hosts are gone. Prepare them like every new host."
    )
    repair_after: Duration | None = optional(
        "How long a host must be unreachable before its member is replaced, and how long a learner may take to start.",
        "30m",
    )
    notify: NotifySection | None = None
    heartbeat_file: Annotated[str, AfterValidator(file_with_url)] | None = optional(
        "File with mode 0600 that has the URL of a dead man's switch. The timer requests it after each run whose "
        "messages were sent. Default: no heartbeat."
    )


def check_upkeep(upkeep: UpkeepSection | None, kind: HostKind, report: Report) -> None:
    if upkeep and upkeep.spare and kind is not HostKind.SSH:
        report.error(("upkeep", "spare"), "needs `hosts: {kind: ssh}`; remove it")


def fill_upkeep(upkeep: UpkeepSection, folder: str) -> UpkeepPolicy:
    usual = UpkeepPolicy()
    actions = usual.automatic if upkeep.automatic is None else map(Action, upkeep.automatic)
    notify = None
    if section := upkeep.notify:
        notify = NotifySpec(section.command or "", absolute_path(folder, section.apprise))
    return UpkeepPolicy(
        automatic=frozenset(actions),
        windows=tuple(upkeep.windows or ()),
        changes_per_day=upkeep.changes_per_day or usual.changes_per_day,
        spares=tuple(upkeep.spare or ()),
        repair_after=upkeep.repair_after or usual.repair_after,
        notify=notify,
        heartbeat_file=absolute_path(folder, upkeep.heartbeat_file),
    )
