"""Explains the last error of a pod: that of its start script, or a value that etcd refuses."""

from etcdpilot.catalog.lookup import recognise
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.etcd.etcd_values import meant_value
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import clean


def script_error(line: str) -> str:
    """Return the meaning of an error of etcdctl, which start scripts call. Empty if unknown."""
    match = recognise(line) if line.startswith("Error: ") else None
    return clean(match.sentence) if match and not match.is_fallback else ""


def value_correction(crash: Crash | None, member: str, evidence: ClusterEvidence) -> str:
    """Name the option whose value the fatal line quotes, if only one value can have been meant."""
    installed = installed_as(member, evidence)
    if installed is None or crash is None or crash.fault is not StartFault.OPTION:
        return ""
    line = crash.line.replace('\\"', '"')
    for name, value in installed.options.items():
        option = BY_NAME.get(name)
        is_quoted = any(f'"{part}"' in line for part in (value, *value.split(",")))
        if option is None or option.secret or not is_quoted:
            continue
        meant = meant_value(option, value)
        if meant and meant != value:
            return clean(f"`{name}` is {value!r}: write `{meant}`, as a text.")
    return ""
