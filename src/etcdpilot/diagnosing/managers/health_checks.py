"""Reports members that work, while the health check of their container fails."""

import json
import posixpath
import re
from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import standings_of_voters
from etcdpilot.diagnosing.wording.option_edits import file_edits
from etcdpilot.diagnosing.wording.restart_steps import with_edits
from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import FAILING_HEALTH_CHECK
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.redaction import redacted
from etcdpilot.model.reports.evidence import ClusterEvidence, active_alarms
from etcdpilot.model.spec.containers import Engine, EngineCheck
from etcdpilot.model.state.installed import InstalledMember

LOGIN = re.compile(r"(?i)user|pass|token|authorization|-\w*u\b|@")
SHELLS = ("CMD-SHELL", "sh", "/bin/sh", "bash", "/bin/bash")
# As a shell says it, and as runc and crun do.
MISSING_PROGRAM = re.compile(
    r"([\w./-]+): (?:command )?not found"
    r"""|(?:exec: |executable file )\\?["`']([\w./-]+)\\?["`'].*(?:not found|no such file)"""
)


def members_to_pass(evidence: ClusterEvidence) -> set[str]:
    """Name those whose failing check no alarm, outage or change of ours would explain."""
    if active_alarms(evidence) or (evidence.desired and evidence.desired.is_changing):
        return set()
    return {name for name, each in standings_of_voters(evidence).items() if each.works}


def failing_checks(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member in (each for each in evidence.installed if each.name in members_to_pass(evidence)):
        if (engine := member.engine) and engine.check and engine.check.has_failed:
            finding = unhealthy_container(member, engine, engine.check, evidence)
            yield replace(finding, denies=HealthQuestion.CLIENTS)


def unhealthy_container(
    member: InstalledMember, engine: Engine, check: EngineCheck, evidence: ClusterEvidence
) -> Finding:
    what = f"{engine.name} calls the container {engine.unit} unhealthy, but etcd serves: its health check fails."
    why = "Services that wait for `service_healthy` do not start."
    why += f" The check says: {redacted(check.output)}" if check.output else " It prints nothing."
    missing = MISSING_PROGRAM.search(check.output)
    program = posixpath.basename(missing[1] or missing[2]) if missing else ""
    has_shell = any(each in SHELLS for each in check.command[:1])
    remedy: Advice | Fix = "Correct the check. The evidence below shows how the engine runs it."
    if program and program not in ("sh", "bash", "etcdctl"):
        remedy = with_etcdctl(member, engine, evidence)
    elif has_shell and (not check.output or program in ("sh", "bash")):
        remedy = (
            "The engine runs the check through a shell, and etcd's official images have none. "
            "podman-compose adds one even to `CMD`. Use a check without a shell, or an image with one."
        )
    return Finding.error(FAILING_HEALTH_CHECK, member.name, what, why, remedy)


def with_etcdctl(member: InstalledMember, engine: Engine, evidence: ClusterEvidence) -> Fix:
    """Replace a check whose program the image lacks."""
    from etcdpilot.lint.compose_service import ServiceKey

    words = health_command(member, engine)
    task = f"The image lacks that program. Change the check to `{' '.join(words)}`."
    if evidence.auth_enabled:
        task += " Authentication is on, so it also needs the variable ETCDCTL_USER."
    files = member.files
    if engine.service and LOGIN.search(ServiceKey(files, "healthcheck").text):
        task += " Keep its login."  # a diff would show and drop it
    elif engine.service:
        test = r"\1test: " + json.dumps(["CMD", *words]).replace("\\", r"\\")
        files = ServiceKey(files, "healthcheck").substituted(r"^( +)test:.*(\n\1[ -].*)*", test)
    edits = list(file_edits(member, files, is_guess=True))
    return Fix(task, *edits, "Then, one member at a time:", with_edits(engine, edits))


def health_command(member: InstalledMember, engine: Engine) -> list[str]:
    """Return the check for inside its container. With TLS, it needs a certified name."""
    words = ["etcdctl", "endpoint", "health"]
    for url in urls_in(*member.urls("listen-client-urls"))[:1]:
        target = replace(url, host="127.0.0.1") if url.host in EVERY_ADDRESS else url
        if url.scheme == "https":
            target = next(iter(urls_in(*member.urls("advertise-client-urls"))), target)
            options = {"cacert": "trusted-ca-file", "cert": "cert-file", "key": "key-file"}
            paths = {flag: engine.inside(member.path(each)) for flag, each in options.items()}
            words += (f"--{flag}={path}" for flag, path in paths.items() if path)
        words.append(f"--endpoints={target}")
    return words
