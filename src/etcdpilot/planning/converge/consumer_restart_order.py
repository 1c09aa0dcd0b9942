"""Restarts the consumers after a restore or a rebuild, and holds Patroni back during it.

Their watches, leases and login tokens are those of a cluster that has ended. These steps come after
the restored cluster serves, and a failure of theirs is recorded, but stops no plan.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.steps.consumer_steps import (
    HoldPatroni,
    RestartConsumer,
    RestartPatroni,
    UpdateConsumer,
)
from etcdpilot.model.steps.restore_steps import ProveRestored, SwitchToRestoredCluster
from etcdpilot.model.steps.steps import StartMembers, Step
from etcdpilot.planning.checks.failover_checks import ends_in_service
from etcdpilot.planning.converge.consumer_changes import updates_due

Steps = tuple[Step, ...]
BECAUSE = "etcd's data is replaced"


def with_consumer_restarts(inputs: PlanningInput, steps: Steps) -> Steps:
    """Hold Patroni before the old cluster stops, and restart all consumers after the checks.

    The last of them completes the restore, so that the same command repeats them after a kill. A
    rehearsal gets none: its cluster file may still list the consumers of production.
    """
    restarts = [] if inputs.recorded.is_rehearsal else list(restarts_after_restore(inputs))
    if not restarts:
        return steps
    planned: list[Step] = []
    must_hold = isinstance(restarts[0], RestartPatroni)
    for step in steps:
        ends_old_cluster = isinstance(step, SwitchToRestoredCluster)
        starts_new_one = isinstance(step, StartMembers) and inputs.recorded.is_between_clusters
        if must_hold and (ends_old_cluster or starts_new_one):
            planned.append(HoldPatroni(patroni_programs(inputs)))
            must_hold = False
        if isinstance(step, ProveRestored) and step.is_last:
            step = replace(step, is_last=False)
            restarts[-1] = replace(restarts[-1], ends_restore=True)
        planned.append(step)
    return (*planned, *restarts)


def patroni_programs(inputs: PlanningInput) -> tuple[str, ...]:
    """Name each listed Patroni on hosts, also one that no `apply` has seen yet."""
    names = (each.name for each in inputs.wanted.known_consumers if each.is_patroni_on_host)
    return tuple(dict.fromkeys(names))


def restarts_after_restore(inputs: PlanningInput) -> Iterator[RestartPatroni | RestartConsumer]:
    """Yield the restart of Patroni, and then that of each other consumer.

    Each also gets the endpoints and certificates that it lacks, as at another site.
    """
    due = {update.consumer: update for update in updates_due(inputs)}
    if programs := patroni_programs(inputs):
        hosts = (each.title for each in inputs.wanted.consumers if each.is_patroni_on_host)
        updates = tuple(due[title] for title in hosts if title in due)
        yield RestartPatroni(programs, BECAUSE, updates, follows_restore=True)
    for consumer in inputs.wanted.consumers:
        update = due.get(consumer.title)
        if not consumer.is_patroni_on_host and (update or has_process(consumer, inputs)):
            yield RestartConsumer(update or only_restart(consumer))


def has_process(consumer: ConsumerSpec, inputs: PlanningInput) -> bool:
    """Tell whether a consumer may have something to restart: workloads, or a set-up program."""
    if consumer.secret is not None:
        return bool(consumer.secret.workloads)
    observed = dict(inputs.observed.consumers).get(consumer.title)
    if not isinstance(observed, Known) or not consumer.file:
        return True
    return observed.value.file(consumer.file) is not None


def only_restart(consumer: ConsumerSpec) -> UpdateConsumer:
    return UpdateConsumer(consumer.title, (), (), ("", "", ""), reloads=True, because=BECAUSE)


def with_held_patroni_retried(inputs: PlanningInput, steps: Steps) -> Steps:
    """Let `apply` start a Patroni that a restore had to leave, once all its hosts answer.

    That step also writes its files, because a restart of a single host may not be safe before.
    """
    held = inputs.recorded.consumer_restarts.of(inputs.wanted.consumers).held_programs
    unread = {title for title, each in inputs.observed.consumers if isinstance(each, Unknown)}
    waiting = {each.name for each in inputs.wanted.consumers if each.title in unread}
    programs = tuple(sorted(held - waiting))
    if not programs or not ends_in_service(inputs, steps):
        return steps
    titles = {each.title for each in inputs.wanted.consumers if each.name in programs}
    updates = tuple(x for x in steps if isinstance(x, UpdateConsumer) and x.consumer in titles)
    others = tuple(step for step in steps if step not in updates)
    return (*others, RestartPatroni(programs, "a restore has left it", updates, is_retry=True))


def restart_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Say before a restore which consumers its steps cannot look after."""
    if inputs.recorded.is_rehearsal:
        return
    observed = dict(inputs.observed.consumers)
    for consumer in inputs.wanted.consumers:
        observation = observed.get(consumer.title)
        is_patroni = consumer.program is Program.PATRONI
        if isinstance(observation, Unknown):
            result = "the restore goes on without it"
            if is_patroni:
                result = "no leader key is deleted, and PostgreSQL may have no primary afterwards"
            yield f"{consumer.title} cannot be read. If that stays so, {result}.\n{observation.why}"
        elif consumer.is_patroni_on_host and not consumer.can_stop:
            yield (
                f"etcdpilot cannot stop {consumer.title}, because it has commands of its own. If that host is a "
                "replica, and was the primary when the restored data was written, stop its Patroni before you go "
                "on. Start it when " + Command.shell("patronictl list") + " shows a leader again."
            )
