"""Asks those who judge a cluster for their next step, and compares it with that of `doctor`."""

import json
import re
from html import unescape

import click

from etcdpilot.console.documents import next_step_document
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, opened
from etcdpilot.features.dashboard.command import dashboard, watched
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.pages.overview_page import findings_view
from etcdpilot.features.dashboard.verdict_wording import verdict
from etcdpilot.workflows.change.first_answers import status_of_cluster
from lab.generators.simulate import advice
from lab.generators.simulate.terminal import Command


def document_of(user, command):
    result = user.site.run((*command.split(), "-o", "json"))
    return result.code, json.loads(result.out)


def on_the_dashboard(user, *files):
    """Return the kind of its verdict, its findings as text, and its next step as JSON has it."""

    async def look():
        (cluster,) = watched(files, None, ClusterOptions(), News())
        cluster.chosen = cluster.choose()
        async with opened(cluster.chosen) as cluster.context:
            cluster.status = await status_of_cluster(cluster.context)
            await cluster._diagnose()
        step = next_step_document(cluster.diagnosis.next_step, cluster.selection)
        return verdict(cluster)[0], findings_view(cluster, changes=False), step

    user.world.controller = Command(user.site.stage, user.site.home, 0, lambda: None)
    with click.Context(dashboard):
        kind, view, step = user.site.stage.run(look())
    return kind, unescape(re.sub("<button.*?</button>|<[^>]+>", " ", view)), step


def commands_of(step):
    """Return the words of a step's commands, without those that select the cluster."""
    commands = (" ".join(each) for each in advice.suggestions(step["remedy"], complete=True))
    return [re.sub(r" -f \S+", "", each) for each in commands]


def outline(step):
    cause = step["cause"]["rule"], step["cause"]["where"]
    return step["kind"], step.get("topic"), cause, commands_of(step)


def require_same_step(user, step, status, on_dashboard, selection=""):
    """Compare the step of `doctor` with those of `status`, the dashboard and `repair`."""
    assert outline(on_dashboard) == outline(step)
    has_only_glanced = any(row["state"] == "unreachable" for row in status["members"])
    if has_only_glanced and status["next_step"]["kind"] == "task":  # it waits for no silent host
        assert status["next_step"]["cause"]["where"] == step["cause"]["where"]
    else:
        assert outline(status["next_step"]) == outline(step)

    _, report = document_of(user, f"repair --dry-run {selection}")
    if report["error"] is None:  # the members work, and it names what is left to `apply`
        assert [commands_of(each) for each in report["unfinished"]] == [commands_of(step)]
        return
    causes = [(each["rule"], each["where"]) for each in report["causes"]]
    assert (step["cause"]["rule"], step["cause"]["where"]) in causes
    assert report["error"]["facts"].get("topic") == step.get("topic")
    assert bool(report["plans"]) == (step["kind"] == "repair")
