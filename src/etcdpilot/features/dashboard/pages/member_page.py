"""One member: what it is, how it does, its options, and the end of its log."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.features.dashboard.charts import HOUR, asked_period, shown_value
from etcdpilot.features.dashboard.finding_rows import evidence_view, finding_cards
from etcdpilot.features.dashboard.happenings import happening_document, last_events_view
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import NoSuchPage, Page, Visit, link_to
from etcdpilot.features.dashboard.member_charts import (
    charts_view,
    readings_document,
    recollect,
    spans_view,
)
from etcdpilot.features.dashboard.member_rows import (
    database_view,
    member_actions,
    member_documents,
    place_of,
    reading_of,
    role,
    staleness,
)
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    card,
    error_view,
    facts,
    menu_link,
    not_yet,
    notice,
    waiting,
    when,
    whole,
)
from etcdpilot.features.dashboard.verdict_wording import findings_of
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.json_values import to_json
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.logs import LogLine, MemberLog
from etcdpilot.model.reports.status import MemberRow
from etcdpilot.rendering.options import InitialCluster, is_bootstrap_only, member_options
from etcdpilot.rendering.process_options import command_line_options
from etcdpilot.workflows.doctor.member_logs import read_log

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

LINES, MOST_LINES, LOG_SECONDS = 100, 1000, 5.0
SECRET = re.compile("password|secret|^discovery")  # a discovery URL admits members
# What etcd logs about checks of ports and certificates. The line does not say whose check it was.
PROBED = re.compile(
    "rejected connection.*(EOF|reset by peer|closed network|didn't provide a certificate)"
    "|ignoring common name in gRPC-gateway"
)
LEVELS = {"warn": "warn", "error": "bad", "panic": "bad", "fatal": "bad"}


async def member_page(visit: Visit) -> Page:
    cluster, name = visit.cluster, visit.text("name")
    command = Command("logs {}", name)
    if cluster.status is None:
        body, unknown = not_yet(cluster.problem, "Connecting to the cluster…", cluster)
        return Page(name or "Member", [("waiting", body)], unknown, command)
    if all(row.name != name for row in cluster.status.members):
        raise NoSuchPage(f"{cluster.name} has no member {name!r}.")
    found = await recollect(cluster, await asked_period(visit, longest=HOUR, most=120), name)
    log = await log_of(visit, name)
    row = next((row for row in cluster.status.members if row.name == name), None)
    if row is None:
        raise NoSuchPage(f"{name} has just left {cluster.name}.")
    events = [each for each in found.events if name in each.members][:8]
    source, options = options_of(name, cluster)
    charts = [spans_view(visit, "Charts", "member", name=name), charts_view(cluster, found)]
    parts = [
        ("state", state_view(row, cluster, changes=visit.changes)),
        ("facts", facts_view(row, cluster)),
        ("charts", joined(charts)),
        ("events", last_events_view(cluster, events)),
        ("log", log_view(visit, name, log)),
        ("options", options_view(source, options)),
    ]
    document = next(each for each in member_documents(cluster) if each["name"] == name) | {
        "options": options,
        "log": to_json(log) if isinstance(log, MemberLog) else None,
        "log_error": log.what if isinstance(log, EtcdpilotError) else None,
        "events": [happening_document(each) for each in events],
        "history": readings_document(found),
    }
    return Page(name, parts, document, command, layout="member")


def state_view(row: MemberRow, cluster: WatchedCluster, *, changes: bool) -> Html:
    about = re.compile(rf"(?<![\w.-]){re.escape(row.name)}(?![\w-])")
    own = [each for each in findings_of(cluster) if about.search(each.where)]
    buttons = actions(button("Log", "#log"), member_actions(row, cluster) if changes else None)
    return joined(
        tag("div", role(row, cluster), buttons, class_="head"),
        staleness(cluster),
        [notice("bad", each[:1].upper() + each[1:]) for each in row.errors],
        notice("note", row.note) if row.note else None,
        [tag("h2", "Findings"), finding_cards(own, cluster, changes=changes)] if own else None,
        evidence_view(cluster, row.name),
    )


def facts_view(row: MemberRow, cluster: WatchedCluster) -> Html:
    sample = cluster.writer.samples[-1].member(row.name) if cluster.writer.samples else None
    metrics = sample.metrics.value if sample and isinstance(sample.metrics, Known) else None
    metrics = metrics if row.db_size is not None else None
    started = metrics and metrics.started and datetime.fromtimestamp(metrics.started, UTC)
    rows: list[tuple[str, Content]] = [
        ("ID", tag("code", row.id) if row.id else "–"),
        ("Version", row.version or "–"),
        ("Host", place_of(row, cluster)),
        ("Client URLs", [tag("div", each) for each in row.client_urls] or "–"),
        ("Peer URLs", [tag("div", each) for each in row.peer_urls] or "–"),
        ("Raft term", whole(row.raft_term)),
        ("Raft index", whole(row.raft_index)),
        ("Applied", whole(row.applied_index)),
        ("Lag", whole(row.lag)),
        ("Database", database_view(row, cluster)),
        ("Memory", shown_value(reading_of(row, cluster).memory, "bytes")),
        ("Watchers", whole(metrics.watchers if metrics else None)),
        ("Started", when(started) if started else "–"),
        ("Cert expires", when(row.certificate_expires) if row.certificate_expires else "–"),
    ]
    return card("Facts", facts(each for each in rows if each[1] != "–"))


def options_of(name: str, cluster: WatchedCluster) -> tuple[str, dict[str, str]]:
    """Where they are from, and the options without secrets. etcd shows only its command line."""
    members = cluster.diagnosis.evidence.members if cluster.diagnosis else ()
    words = next((each.arguments for each in members if each.name == name), None)
    source = "From the command line of its process."
    options = command_line_options(words.value) if isinstance(words, Known) else {}
    wanted = cluster.context.wanted if cluster.context else None
    if wanted is not None and wanted.has_hosts and name in wanted.names and len(options) < 5:
        source = "From the cluster file."
        inputs = cluster.diagnosis.inputs if cluster.diagnosis else None
        initial, recorded = InitialCluster("existing", "", ()), inputs.recorded if inputs else None
        rendered = member_options(wanted, wanted.member(name), initial, recorded)
        options = {key: value for key, value in rendered.items() if not is_bootstrap_only(key)}
    return source, {
        key: "hidden" if SECRET.search(key) else x for key, x in sorted(options.items())
    }


def options_view(source: str, options: dict[str, str]) -> Html:
    if not options:
        return NOTHING
    rows = [(name, tag("code", value)) for name, value in options.items()]
    return card("Options", tag("p", source, class_="why"), facts(rows))


async def log_of(visit: Visit, name: str) -> MemberLog | EtcdpilotError | None:
    lines = min(visit.number("lines") or LINES, MOST_LINES)

    async def find_out() -> MemberLog:
        return await read_log(visit.cluster.connected(), name, lines=lines)

    return await visit.ask(("log", name, lines), find_out, kept=LOG_SECONDS)


def log_view(visit: Visit, name: str, log: MemberLog | EtcdpilotError | None) -> Html:
    if log is None:
        return card("Log", waiting("The log is being read…"))
    if isinstance(log, EtcdpilotError):
        return card("Log", error_view(log, visit.cluster, "note"))
    only_problems = bool(visit.text("problems"))
    lines = [each for each in log.lines if each.level not in ("debug", "info") or not only_problems]
    links, chosen = [], (visit.number("lines"), only_problems)
    for text, most, problems in (
        (f"{LINES} lines", 0, 0),
        (f"{MOST_LINES:,} lines", MOST_LINES, 0),
        ("Warnings and errors", MOST_LINES, 1),
    ):
        page = link_to(visit.cluster, "member", name=name, lines=most, problems=problems)
        links.append(menu_link(text, f"{page}#log", (most, problems) == chosen))
    items = [log_line(each) for each in reversed(lines)]
    return card(
        "Log",
        tag("p", f"The newest line first, from {log.source}.", class_="why", id="log"),
        tag("ol", items, class_="log", tabindex="0", aria_label=f"Log of {name}")
        if items
        else tag("p", "No matching lines."),
        beside=tag("nav", links, aria_label="Lines to show", class_="choices"),
    )


def log_line(line: LogLine) -> Html:
    is_probe = PROBED.search(line.text)
    return tag(
        "li",
        [tag("span", line.time, class_="at"), " ", tag("b", line.level), " "]
        if line.level
        else None,
        tag("i", "(etcdpilot's checks cause such lines) ") if is_probe else None,
        line.message,
        class_="why" if is_probe else LEVELS.get(line.level),
    )
