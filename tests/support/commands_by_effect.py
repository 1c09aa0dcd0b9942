"""The commands that have no row in the table of open operations, and why."""

from __future__ import annotations

# They only look at the cluster, and write nothing to its state directory. With their arguments.
LOOKING = {
    "plan": (),
    "status": (),
    "doctor": (),
    "env": (),
    "journal": (),
    "logs": ("etcd-0",),
    "member list": (),
    "check hosts": (),
    "upkeep status": (),
    "pki status": (),
    "backup list": (),
    "backup show": ("latest",),
    "backup diff": ("latest", "latest"),
    "dns check": ("--domain", "localhost"),
    "dns records": ("--domain", "localhost"),
    "kv get": ("kept",),
    "kv ls": (),
    "kv history": ("kept",),
    "kv export": (),
    "top": (),
}

CHANGE_NO_RECORD = (
    # They write only notes, which need no lock. Timers run them, and backups must stay possible.
    *("backup save", "backup collect", "backup verify", "backup prune", "backup drill"),
    *("backup stream", "backup sign", "upkeep accept", "monitor export"),
    # Clients of etcd.
    *("kv put", "kv del", "kv diff", "kv import", "kv flannel", "kv watch", "kv undo"),
    *("ctl", "confd", "check perf"),
    # They change the cluster through another command, which has a row.
    "undo",
    *("dashboard", "monitor scrape", "operator run", "operator request", "operator approve"),
    # They write other files, or need no cluster.
    *(
        "state export",
        "state new-key",
        "state history",
        "init",
        "adopt",
        "lint",
        "monitor grafana",
        "monitor rules",
    ),
    *("pki bundle", "pki check", "pki gencert", "pki info", "pki print-defaults", "pki sign"),
    *("discovery new", "discovery serve", "explain", "schema", "completion", "version"),
    "operator manifests",
)
