"""Runs etcdpilot without its catalogue and its rules for causes, as on a terminal of 80 columns.

What `doctor` then prints is what it would print for a fault that nobody has foreseen.
"""

import os
import sys
from copy import replace

from etcdpilot.__main__ import run
from etcdpilot.catalog import lookup
from etcdpilot.diagnosing import rules
from etcdpilot.diagnosing.faults import start_faults
from etcdpilot.diagnosing.members import identity, membership_rules
from etcdpilot.model.reports.evidence import ClusterEvidence

SYMPTOMS = (
    *identity.RULES,
    membership_rules.down,
    membership_rules.without_majority,
    membership_rules.never_started,
)


def only_symptoms(evidence: ClusterEvidence) -> list:
    return rules.run_rules(SYMPTOMS, replace(evidence, findings=()))


def unchanged(findings: list, _: ClusterEvidence) -> list:
    return findings


def switch_off() -> None:
    lookup._phrases_by_word = lambda _: {}
    start_faults.faults_of = lambda *_: iter(())
    rules.first_findings = only_symptoms
    rules.with_explanations = rules.with_stops_and_access = rules.with_lost_writes = unchanged
    ClusterEvidence.events = ()


if __name__ == "__main__":
    switch_off()
    os.environ |= {"COLUMNS": "80", "NO_COLOR": "1"}
    sys.stdout.isatty = lambda: True
    sys.argv[0] = "etcdpilot"
    run()
