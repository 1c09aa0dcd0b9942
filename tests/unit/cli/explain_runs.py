"""Runs `explain` on lines."""

import json

from click.testing import CliRunner

from etcdpilot.cli.main import main

TIME = "2026-03-01T10:00:00Z"
BIND = "listen tcp 10.0.0.1:2380: bind: address already in use"


def zap(level, message, second=0, **fields):
    head = {"level": level, "ts": f"2026-03-01T10:00:{second:02}Z", "msg": message}
    return json.dumps(head | fields, separators=(",", ":"))


FAILS = zap("fatal", "discovery failed", error=BIND)
SERVES = zap("info", "ready to serve client requests", 9)


def explain(*lines, argument="-", saved=str.encode):
    words = ["explain", argument, "-o", "json"]
    result = CliRunner().invoke(main, words, saved("\n".join(lines)), catch_exceptions=False)
    return result.exit_code, json.loads(result.output)["messages"]


def ids(*lines, **how):
    return [each["id"] for each in explain(*lines, **how)[1]]
