"""Makes the logs of the last hour."""

import json
from datetime import timedelta

from etcdpilot.model.reports.logs import RecentLog
from etcdpilot.observing.starts.recent_logs import events_in
from tests.unit.doctor_evidence import NOW


def line(seconds_ago, message, error="", level="warn", now=NOW, **more):
    time = (now - timedelta(seconds=seconds_ago)).isoformat()
    fields = {"level": level, "ts": time, "msg": message, **more}
    return json.dumps(fields | ({"error": error} if error else {}), separators=(",", ":"))


def log(number, *lines):
    return RecentLog(f"m{number}", events_in(f"m{number}", lines, NOW))
