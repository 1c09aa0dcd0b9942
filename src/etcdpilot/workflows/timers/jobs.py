"""What a timer on this machine runs, and as which user."""

import json
import os
import shutil
import zlib
from copy import replace
from pathlib import Path

from etcdpilot.files.environment import NETWORK_SETTINGS, may_be_secret
from etcdpilot.files.permissions import find_weakness, own_code, user_name
from etcdpilot.model.addresses import PROXIES
from etcdpilot.model.advice import THEN_AGAIN, Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.backup_settings import plain_schedule
from etcdpilot.planning.commands.maintenance_tasks import default_schedule
from etcdpilot.rendering.schedule import Job, cron_line
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.schedules import JobKind, is_gone, unit_name
from etcdpilot.workflows.backup.backup_schedule import require_schedule
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.timer_folders import (
    client_folders,
    prometheus_folder,
    store_folders,
)
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.timers.store_access import is_secret, store_variables
from etcdpilot.workflows.timers.systemd_timer import CRON_PATH

SCHEDULED_RUN = ("upkeep", "run", "--scheduled")


def require_password_file(chosen: Cluster) -> None:
    access = chosen.wanted.access
    if access is not None and access.user and not access.password_file:
        raise SpecError(
            f"The timer would not have the password of {access.user}.",
            remedy="Write it into a file with mode 0600, and name that file in the cluster file as "
            "`access: {password-file: …}`. Or use a client certificate.",
        )


def require_named_kubernetes(chosen: Cluster) -> None:
    """A timer has no $KUBECONFIG. And after a change of kubectl's current context, it would
    maintain and back up whatever has the same name in the other Kubernetes."""
    from etcdpilot.kube.kubeconfig import find_access

    pods = chosen.wanted.pods
    if pods is None or (pods.kubeconfig and pods.context and not pods.resource):
        return
    if pods.resource:
        raise SpecError(
            f"The operator maintains {chosen.wanted.name}, so it needs no timer.",
            remedy="Write the sections `upkeep` and `backup` into its EtcdCluster.",
        )
    access = find_access(pods.kubeconfig, pods.context, os.environ)
    if access.file is not None:
        keys = {"kubeconfig": str(access.file.absolute()), "context": access.context}
        raise SpecError(
            f"A timer would not know in which Kubernetes {chosen.wanted.name} runs.",
            why="It has no $KUBECONFIG, and the current context of kubectl can change.",
            remedy=Remedy(
                "Write this below `hosts.kubernetes` in the cluster file:",
                *(f"    {key}: {json.dumps(value)}" for key, value in keys.items()),
                THEN_AGAIN,
            ),
        )


def require_login_program(chosen: Cluster) -> None:
    """For cron. A timer of systemd is tried before it is installed."""
    from etcdpilot.kube.kubeconfig import find_access

    pods = chosen.wanted.pods
    access = pods and find_access(pods.kubeconfig, pods.context, os.environ)
    if access and access.program and not shutil.which(access.program.command[0], path=CRON_PATH):
        name = access.program.command[0]
        raise SpecError(
            f"cron would not find {name}, the credential plugin of {access.source}.",
            why=f"It looks only in {CRON_PATH}.",
            remedy=f"Write its absolute path as `command` into the kubeconfig: {shutil.which(name) or name}",
        )


def cron_text(chosen: Cluster, job: Job) -> str:
    """With the settings of the store and the network that are in the environment now."""
    require_login_program(chosen)
    variables = store_variables(chosen.wanted, os.environ)
    if secret := next((name for name in variables if is_secret(name)), ""):
        raise SpecError(
            "A crontab entry cannot hold credentials.",
            why=f"{secret} is set here, and cron would not have it.",
            remedy="Put them into a file with mode 0600 and name it in the cluster file as `credentials-file`, beside `store`.",
        )
    variables |= {name: os.environ[name] for name in NETWORK_SETTINGS if os.environ.get(name)}
    if proxy := next((x for x in PROXIES if may_be_secret(x, variables.get(x, ""))), ""):
        raise SpecError(
            "A crontab entry cannot hold credentials.",
            why=f"{proxy} contains a login, which other users would see among the arguments.",
            remedy="Unset it for this command, and set it at the top of the crontab.",
        )
    if variables:
        settings = (f"{name}={value}" for name, value in variables.items())
        job = replace(job, command=("env", *settings, *job.command))
    try:
        return cron_line(job, zlib.crc32(job.unit.encode()) % 60)
    except ValueError as error:
        raise SpecError(f"{error}.") from None


def require_files_of_root(chosen: Cluster, command: str) -> None:
    """Raise Refused if the timer, which runs as root, would not accept these files, or if another
    user can change etcdpilot. This command accepts both, because root has started it by hand."""
    for path in (chosen.file, chosen.state):
        if found := find_weakness(path, sudo=False):
            owner = user_name(Path(found.place).stat().st_uid)
            raise Refused(
                f"The timer would run as root, and root does not trust {path}.",
                why=found.why,
                remedy=as_user(chosen, owner, command),
                code="REF-047",
            )
    code = own_code()
    for place, number in code.items():
        if number not in (0, code["/"]):
            owner = user_name(number)
            raise Refused(
                f"The timer would run this etcdpilot as root, but {owner} can change it.",
                why=f"{place} belongs to {owner}.",
                remedy="Install etcdpilot as root, for example in /opt/etcdpilot. Or:\n"
                + as_user(chosen, owner, command),
                code="REF-047",
            )


def as_user(chosen: Cluster, user: str, command: str) -> Advice:
    return Remedy(
        "Give the state directory to the user who manages this cluster; the timer then runs as that user:",
        Command.shell("chown -R {} {}", user, chosen.state),
        replace(Command.recorded(command), again=True),
    )


def writable(chosen: Cluster) -> list[str]:
    """The state directory, the cluster file's, the stores, temporary files, and where certificates
    of clients are renewed."""
    folders = [str(chosen.state.absolute()), str(chosen.file.absolute().parent), "/tmp", "/var/tmp"]
    folders += store_folders(chosen.wanted, chosen.state)
    # Creating a missing one could bring back the former place of a state directory that was moved.
    folders += [each for each in client_folders(chosen.state) if not is_gone(each)]
    folders.append(str(prometheus_folder(chosen.wanted.name)))  # `monitor scrape` comes later
    return list(dict.fromkeys(folders))


def upkeep_job(chosen: Cluster, schedule: str | None) -> Job:
    schedule = schedule or default_schedule(chosen.wanted)
    require_schedule(schedule)
    require_password_file(chosen)
    require_named_kubernetes(chosen)
    file, state = str(chosen.file.absolute()), str(chosen.state.absolute())
    notify = chosen.wanted.upkeep.notify if chosen.wanted.upkeep else None
    return Job(
        unit=unit_name(JobKind.UPKEEP, chosen.wanted.name, StateFolder(chosen.state)),
        cluster=chosen.wanted.name,
        command=(systemd_timer.own_command(), "-f", file, "--state", state, *SCHEDULED_RUN),
        schedule=plain_schedule(schedule),
        # systemd sets HOME, where SSH keys are, only for a named user.
        user=systemd_timer.owner_of(chosen.state) or "root",
        purpose="Maintenance",
        writer="upkeep install",
        writable=tuple(writable(chosen)),
        notify=notify.command if notify else "",
    )


def stream_job(chosen: Cluster, upkeep: Job) -> Job | None:
    """The service beside that timer, if the cluster file asks for it."""
    if chosen.wanted.backup is None or chosen.wanted.backup.stream is None:
        return None
    command = (*upkeep.command[: -len(SCHEDULED_RUN)], "backup", "stream")
    unit = unit_name(JobKind.STREAM, upkeep.cluster, StateFolder(chosen.state))
    return replace(
        upkeep, unit=unit, command=command, schedule="", purpose="Continuous backup", notify=""
    )
