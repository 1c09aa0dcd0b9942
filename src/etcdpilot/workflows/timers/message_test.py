"""Sends a test message in the environment of a new timer."""

import hashlib
import os
from contextlib import suppress
from copy import replace
from pathlib import Path
from subprocess import TimeoutExpired

from msgspec import Struct

from etcdpilot.files.sudo import caller_in, give_to
from etcdpilot.files.user_files import digest_of
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.notices import NotifySpec
from etcdpilot.rendering.schedule import Job
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.notify_memory import amend_memory, read_memory, remember_notify
from etcdpilot.state.records import TIMER_RUNS
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.timers.store_access import store_variables


class MessageTest(Struct, frozen=True):
    sent: bool
    why: str = ""


def try_new_notify(chosen: Cluster, job: Job, *, cron: bool) -> MessageTest | None:
    """Send a test message, unless one was sent with the same settings."""
    remember_notify(chosen.state, chosen.file, chosen.wanted)
    memory = read_memory(chosen.state)
    if memory.configured is None:
        return None
    digest = settings_digest(memory.configured, "cron" if cron else f"systemd as {job.user}")
    if memory.tested == digest:
        return None
    failure = send_as_timer(chosen, job, cron=cron)
    amend_memory(chosen.state, lambda known: replace(known, tested="" if failure else digest))
    StateFolder(chosen.state).amend(TIMER_RUNS, lambda runs: replace(runs, test_failure=failure))
    return MessageTest(not failure, failure)


def settings_digest(way: NotifySpec, scheduler: str) -> str:
    parts = [scheduler, way.command, way.apprise]
    if way.apprise:
        with suppress(OSError):  # the test reports it
            parts.append(digest_of(Path(way.apprise)))
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()


def send_as_timer(chosen: Cluster, job: Job, *, cron: bool) -> str:
    """Return why it failed, or nothing."""
    if owner := caller_in(chosen.state):  # the timer must read what root has just written
        give_to(owner, chosen.state)
    try:
        if cron:
            variables = store_variables(chosen.wanted, os.environ)
            systemd_timer.try_as_cron(job, variables, "--test-message")
        else:
            job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
            systemd_timer.try_in_unit(job, variables, "--test-message")
    except HostFailed as error:
        return error.why[-1000:] or error.what
    except TimeoutExpired as error:
        return f"It did not finish within {error.timeout:.0f} s."
    return ""
