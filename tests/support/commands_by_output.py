"""What each command prints for `-o json`. A new command needs a line in one of these tables."""

from __future__ import annotations

import json
from collections.abc import Iterator

import click

from etcdpilot.cli.main import main

WITHOUT_JSON = {
    "it is interactive": ("dashboard",),
    "it runs another program, or stands in for one": (
        *(
            "ctl",
            "confd",
            "pki bundle",
            "pki gencert",
            "pki info",
            "pki print-defaults",
            "pki sign",
        ),
    ),
    "it prints a file or a script": (
        *("init", "adopt", "env", "schema", "completion", "operator manifests"),
        *("monitor grafana", "monitor rules", "monitor scrape"),
    ),
}

# tests/simulation/test_json_output.py types these lines. The last is the command itself, which
# must succeed; those before it prepare the cluster. A line with `!` is a function of that test.
SIMULATED = {
    "apply": ("down --yes-i-mean prod", "apply"),
    "backup collect": ("backup schedule daily --on-members", "!run_timers", "backup collect"),
    "backup list": ("backup list",),
    "backup prune": ("backup save", "backup prune --keep-last 1 --yes"),
    "backup save": ("backup save",),
    "backup schedule": ("backup schedule daily --on-members",),
    "backup sign": ("!encrypt", "backup sign {signer}"),
    "defrag": ("defrag --all",),
    "destroy": ("destroy",),
    "doctor": ("doctor",),
    "down": ("down",),
    "explain": ("explain I2",),
    "journal": ("journal",),
    "logs": ("logs etcd-0",),
    "member add": ("member add etcd-3 192.0.2.13",),
    "member list": ("member list",),
    "member move-leader": ("member move-leader",),
    "member promote": ("member promote",),
    "member remove": ("member remove etcd-2",),
    "member replace": ("member replace etcd-2 192.0.2.13",),
    "member start": ("member stop etcd-2", "member start etcd-2"),
    "member stop": ("member stop etcd-2",),
    "member update": ("member update etcd-2 192.0.2.12",),
    "migrate": ("migrate --to 192.0.2.10 --to 192.0.2.11 --to 192.0.2.13",),
    "pki client": ("pki client web --out {home}/web",),
    "pki delivered": ("pki client web --out {home}/web", "pki delivered web"),
    "pki forget": ("pki client web --out {home}/web", "pki forget web"),
    "pki import": ("!request_certificates", "pki request", "!sign", "pki import {signed}"),
    "pki renew": ("pki renew",),
    "pki request": ("!request_certificates", "pki request etcd-0"),
    "pki rescue": ("down", "!lose_keys", "pki rescue --new-ca"),
    "pki revoke": ("pki client web --out {home}/web", "pki revoke web"),
    "pki rotate-ca": ("pki rotate-ca",),
    "pki status": ("pki status",),
    "plan": ("plan",),
    "recover data": ("!damage_all", "recover data --accept-data-loss"),
    "recover nospace": ("recover nospace",),
    "recover password": ("recover password",),
    "recover quorum": ("!lose_two", "recover quorum --lost etcd-0 --lost etcd-1"),
    "repair": ("down", "repair --yes"),
    "restart": ("restart",),
    "restore": ("restore latest",),
    "state export": ("state export {home}/copy",),
    "state import": ("state export {home}/copy", "!lose_state", "state import {home}/copy"),
    "state new-key": ("state new-key {home}/second.key",),
    "state take-over": ("!lose_state", "state take-over --decrypt-with {home}/recovery.key"),
    "state history": ("!name_store", "state share", "state history"),
    "state remove": ("!name_store", "state share", "state remove last-backup.json"),
    "state revert": ("!name_store", "state share", "restart", "state revert 1"),
    "state share": ("!name_store", "state share"),
    "status": ("status",),
    "undo": ("restore latest", "undo --list"),
    "up": ("down", "up"),
    "upgrade": ("upgrade 3.5.38 --etcd-dir {etcd}/3.5.38",),
    "upkeep accept": ("!edit_option", "upkeep run --only doctor", "upkeep accept TOOL-002"),
    "upkeep run": ("upkeep run --only backup",),
    "upkeep status": ("upkeep status",),
    "version": ("version",),
}

# tests/local/cli/test_json_output.py runs these with a real etcd.
LOCAL = {
    "backup diff": "latest latest",
    "backup drill": "",
    "backup show": "latest",
    "backup stream": "--timeout 3",
    "backup verify": "",
    "check hosts": "",
    "check perf": "--seconds 3 --busy",
    "discovery new": "--endpoints {url}",
    "discovery serve": "--listen 127.0.0.1:{port} --timeout 3",
    "dns check": "--domain localhost",
    "dns records": "--domain localhost",
    "kv del": "doomed",
    "kv diff": "kept export.jsonl",
    "kv export": "",
    "kv flannel": "network.json",
    "kv get": "kept",
    "kv history": "kept",
    "kv import": "export.jsonl",
    "kv ls": "",
    "kv put": "another value",
    "kv undo": "kept --revision 2 --yes",
    "kv watch": "kept --revision 1 --timeout 3",
    "lint": "etcd.service",
    "monitor export": "--textfile metrics.prom",
    "pki check": "{certificate}",
    "top": "",
    "upkeep install": "--cron",
}

# They need an API server: tests/kubernetes/pods/test_operator.py.
IN_KUBERNETES = ("operator approve", "operator request", "operator run")


def every_command(
    command: click.Command = main, above: click.Context | None = None, name: str = "etcdpilot"
) -> Iterator[tuple[str, click.Command, click.Context]]:
    """Also the groups, and etcdpilot itself, whose name is empty."""
    context = command.context_class(command, above, name, terminal_width=78)
    yield context.command_path.removeprefix("etcdpilot").strip(), command, context
    if isinstance(command, click.Group):
        for each in command.list_commands(context):
            yield from every_command(command.get_command(context, each), context, each)


def documents_in(printed: str) -> list[object]:
    """One document, or one on each line. ValueError for anything else, also for nothing."""
    try:
        documents = [json.loads(printed)]
    except ValueError:
        documents = [json.loads(line) for line in printed.splitlines() or [""]]
    assert all(isinstance(each, dict | list) for each in documents), printed
    return documents
