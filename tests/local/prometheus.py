"""Runs a real Prometheus for a real cluster, with the configuration that `etcdpilot monitor`
prints."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
import yaml

from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.paths import cache_folder

PROGRAMS = cache_folder() / "tools" / "prometheus" / "usr" / "bin"
DURATION = re.compile(r"\b(\d+)([smhd])\b")
SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
# No option sets how often the exporter checks certificates.
HURRIED_PROGRAM = """
from etcdpilot.cli.main import run
from etcdpilot.workflows.doctor import look
look.SLOW_PROBES_EVERY /= {faster}
run()
"""
needs_prometheus = pytest.mark.skipif(
    not (PROGRAMS / "prometheus").exists(), reason="Prometheus is not installed: run `make lab`"
)


class Prometheus:
    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}/api/v1"

    def ask(self, path: str) -> Any:
        with urlopen(f"{self.url}/{path}", timeout=10) as answer:
            return json.load(answer)["data"]

    def query(self, expression: str) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.ask(f"query?{urlencode({'query': expression})}")[
            "result"
        ]
        return found

    def targets(self, job: str) -> set[tuple[str, str, str]]:
        """Each target of a job: its member, its URL, and whether it is up."""
        return {
            (each["labels"]["member"], each["scrapeUrl"], each["health"])
            for each in self.ask("targets")["activeTargets"]
            if each["labels"]["job"] == job
        }

    def firing(self) -> set[tuple[str, str]]:
        """Each firing alert: its name, and the member that it is about."""
        return {
            (each["labels"]["alertname"], each["labels"].get("member", ""))
            for each in self.ask("alerts")["alerts"]
            if each["state"] == "firing"
        }

    def wait_until(self, is_so: Callable[[], object], seconds: float) -> None:
        end = time.monotonic() + seconds
        while True:
            try:
                if is_so():
                    return
            except URLError:
                pass  # Prometheus is still starting
            assert time.monotonic() < end, f"the condition did not become true within {seconds} s"
            time.sleep(0.5)


def scrape_of(folder: Folder, *options: str) -> str:
    """The output of `monitor scrape`. The client certificate is written to this folder, even if
    Prometheus is installed on this machine."""
    here = () if "--endpoints" in options else ("--certificates", str(folder.path / "prometheus"))
    return folder.run("monitor", "scrape", *here, *options).out


@contextmanager
def monitored(folder: Folder, *options: str, faster: int = 1) -> Iterator[Prometheus]:
    """Run Prometheus and `monitor export` for the cluster that these options select. Yields when
    Prometheus reaches all its targets. `faster` divides all durations in the configuration."""
    own, exported = free_ports(2)
    address = f"127.0.0.1:{exported}"
    scrape = yaml.safe_load(scrape_of(folder, "--export-address", address, *options))
    rules = folder.run("monitor", "rules", *options).out
    for job in scrape["scrape_configs"]:
        job["scrape_interval"] = shorten(job["scrape_interval"], faster)
        for discovery in job.get("http_sd_configs", ()):
            discovery["refresh_interval"] = shorten(discovery["refresh_interval"], faster)
    (folder.path / "rules.yml").write_text(hurried_rules(rules, faster))
    (folder.path / "prometheus.yml").write_text(
        yaml.safe_dump({"rule_files": ["rules.yml"]} | scrape)
    )
    with ExitStack() as stack:
        exporter = [sys.executable, "-c", HURRIED_PROGRAM.format(faster=faster)]
        exporter += ["monitor", "export", "--listen", address, *options]
        exporter += ["--interval", str(max(1, 60 // faster))]
        stack.enter_context(ended_after(exporter, folder, "export.log"))
        command = [
            str(PROGRAMS / "prometheus"),
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=prometheus",
            f"--web.listen-address=127.0.0.1:{own}",
        ]
        stack.enter_context(ended_after(command, folder, "prometheus.log"))
        prometheus = Prometheus(own)
        listed = yaml.safe_load(scrape_of(folder, "--no-export", *options))["scrape_configs"]
        targets = len(listed[0]["static_configs"]) + 1
        prometheus.wait_until(lambda: len(prometheus.query("up == 1")) == targets, 60)
        yield prometheus


@contextmanager
def ended_after(command: list[str], folder: Folder, log: str) -> Iterator[None]:
    with (folder.path / log).open("w") as output:
        process = subprocess.Popen(
            command, cwd=folder.path, env=folder.environment, stdout=output, stderr=output
        )
    try:
        yield
    finally:
        process.kill()
        process.wait()


def hurried_rules(text: str, faster: int) -> str:
    if faster == 1:
        return text
    document = yaml.safe_load(text)
    for group in document["groups"]:
        group["interval"] = shorten(group["interval"], faster)
        for rule in group["rules"]:
            rule["expr"] = re.sub(
                r"(?<=\[)\w+(?=\])|(?<=offset )\w+",
                lambda found: shorten(found[0], faster),
                rule["expr"],
            )
            if "for" in rule:
                rule["for"] = shorten(rule["for"], faster)
    return yaml.safe_dump(document)


def shorten(duration: str, faster: int) -> str:
    """Divide a duration: with `faster=10`, `15m` becomes `90000ms`."""
    return DURATION.sub(
        lambda found: f"{int(found[1]) * SECONDS[found[2]] * 1000 // faster}ms", duration
    )


def has_data(prometheus: Prometheus, dashboard: str) -> bool:
    """Whether every query of a dashboard returns data."""
    expressions = [
        target["expr"] for panel in json.loads(dashboard)["panels"] for target in panel["targets"]
    ]
    return all(
        prometheus.query(expression.replace("$__rate_interval", "1m")) for expression in expressions
    )


def promtool(*arguments: str, folder: Path) -> str:
    """The output of promtool. AssertionError if it finds an error."""
    done = subprocess.run(
        [PROGRAMS / "promtool", *arguments], cwd=folder, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
