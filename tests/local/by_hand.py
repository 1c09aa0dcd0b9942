"""Runs the shell commands that etcdpilot prints for the host of a member."""

from __future__ import annotations

import asyncio
import os
import subprocess


async def as_printed(text, member, cluster, stdin=""):
    """The test stops and starts the member itself, because it has no service."""
    lines = [each.strip() for each in text.splitlines() if each.startswith("    ")]
    lines = [each for each in lines if not each.startswith("etcdpilot")]
    assert "systemctl stop etcd" in lines and lines[-1] == "systemctl start etcd"
    script = "\n".join(each for each in lines if not each.startswith("systemctl"))
    member.kill()
    path = f"{member.binaries.etcd.parent}:{os.environ['PATH']}"
    done = await asyncio.to_thread(
        subprocess.run,
        ["sh", "-c", script],
        input=stdin,
        env={"PATH": path, "TMPDIR": str(cluster.folder)},
        cwd=cluster.folder,
        capture_output=True,
        text=True,
        timeout=200,
    )
    member.start(cluster.initial_cluster)
    await member.up()
    return done.stdout + done.stderr
