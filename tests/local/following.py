"""Follows the first remedy of `doctor` in a cluster that was started without etcdpilot.

Its first command is run as printed. What the text tells a person to do is done by the functions of
a `Way`. Afterwards the finding must be gone, unless only a person can decide how to go on.
"""

from __future__ import annotations

import asyncio
import shutil
import time
from dataclasses import dataclass
from typing import Any

from lab.generators.doctor import fault_causes as by
from lab.generators.doctor.fault_causes import PASSWORD, Break
from lab.generators.doctor.real_faults import KEPT, RealFault, client_of
from lab.support.local.commands import Ended, Folder
from lab.support.local.raw_etcd import Pki, RawCluster

PATIENCE = 60.0
START_IT = "with an empty data directory and these options"


@dataclass(frozen=True)
class Way:
    """`before` and `after` the first command, if there is one. `question`: what the remedy or its
    command leaves to a person."""

    before: Break = by.nothing
    after: Break = by.nothing
    question: str = ""
    code: int = 0  # of the command


def restarted(*names: str) -> Way:
    """With the options of their first start."""

    async def restart(cluster: RawCluster, _: Any) -> None:
        for name in names:
            cluster.members[name].kill()
            cluster.members[name].start(cluster.initial_cluster, "existing")

    return Way(after=restart)


def issued_again(stem: str) -> Way:
    """Into the same files, without a restart."""

    async def issue(cluster: RawCluster, _: Any) -> None:
        assert cluster.pki is not None
        for path in cluster.folder.rglob(f"{stem}.pem"):
            certificate, key = cluster.pki.write("new", "127.0.0.1")
            path.write_bytes(certificate)
            path.with_name(f"{stem}-key.pem").write_bytes(key)

    return Way(after=issue)


def advertising_their_hosts(*names: str) -> Way:
    async def advertise(cluster: RawCluster, _: Any) -> None:
        for name in names:
            member = cluster.members[name]
            peer, own = (by.elsewhere(port) for port in (member.peer_port, member.client_port))
            member.kill()
            listening = ("--listen-peer-urls", peer, "--listen-client-urls")
            more = (*listening, f"{member.client_url},{own}", "--advertise-client-urls", own)
            await by.started_again(cluster, member, *more)

    return Way(after=advertise)


async def all_upgraded(cluster: RawCluster, _: Any) -> None:
    for name in "ac":
        cluster.members[name].kill()
        cluster.members[name].binaries = cluster.members["b"].binaries
        await by.started_again(cluster, cluster.members[name])


WHICH_KEYS, HOW_MANY = "Which keys may be deleted?", "Which machine joins, or which member leaves?"
# Faults that are not here need only the command, or right options for `doctor`.
WAYS = {
    "two of three are gone": restarted("b", "c"),
    "all members are gone": restarted("a", "b", "c"),
    "one of two is gone": restarted("b"),
    "two of five are gone": Way(code=1),  # because the other one is still down
    "three of five are gone": restarted("b", "c", "d"),
    "a member formed a cluster of its own": Way(question="Which cluster is the right one?"),
    "--force-new-cluster on two survivors": Way(question="Which one has the newest data?"),
    "four voters": Way(question=HOW_MANY),
    "two voters": Way(question=HOW_MANY),
    "a single voter": Way(question=HOW_MANY),
    "a peer port moved": restarted("b"),
    "a value differs on one member": Way(before=by.one_killed),
    "the database is full": Way(question=WHICH_KEYS, code=1),
    "one member has a small quota": Way(question=WHICH_KEYS, code=1),
    "the database is nearly full": Way(question=WHICH_KEYS),
    "an alarm CORRUPT": Way(question="Is the member that etcd names the wrong one?", code=1),
    "no user was named": Way(code=2),  # it would ask for the password in a terminal
    "--unsafe-no-fsync": restarted("b"),
    "--strict-reconfig-check=false": restarted("b"),
    "--pre-vote=false": restarted("b"),
    "other timeouts": restarted("b"),
    "a quota of 20 GiB": restarted("b"),
    "few files may be open": restarted("b"),
    "a member would start a new cluster": restarted("b"),
    "the v2 API is on": restarted("b"),
    "clients need no certificate": restarted("b"),
    "--force-new-cluster was left in the service": restarted("a"),
    "a server certificate has expired": issued_again("wrong"),
    "a server certificate ends soon": issued_again("wrong"),
    "a server certificate is not valid yet": issued_again("wrong"),
    "a name is missing": issued_again("wrong"),
    "no client usage": issued_again("wrong"),
    "no server usage": issued_again("wrong"),
    "another CA signed": issued_again("wrong"),
    "all certificates have expired": issued_again("server"),
    "a peer certificate has expired": issued_again("peer"),
    "a machine stalls": Way(question="What else uses the machine, and can etcd get a better one?"),
    "the leader changes often": Way(question="Were these elections planned?"),
    "a member advertises localhost": advertising_their_hosts("b"),
    "members on one machine": advertising_their_hosts("b", "c"),
    "an upgrade was left unfinished": Way(after=all_upgraded),
}


def options_of(cluster: RawCluster, endpoints: list[str], pki: str = "") -> tuple[str, ...]:
    """`pki`: the folder with the client certificate, below that of the cluster."""
    options = ("--endpoints", ",".join(endpoints))
    if cluster.pki is None or endpoints[0].startswith("http:"):
        return options
    own = cluster.folder / pki
    files = {"cacert": cluster.folder / "ca.pem", "cert": own / "client.pem"}
    files["key"] = own / "client-key.pem"
    return (*options, *(word for name, path in files.items() for word in (f"--{name}", str(path))))


async def run(folder: Folder, *words: str, code: int | None = None) -> Ended:
    return await asyncio.to_thread(folder.run, *words, code=code, patience=3 * PATIENCE)


async def findings(folder: Folder, options: tuple[str, ...]) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = (await run(folder, "doctor", *options, "-o", "json")).document[
        "findings"
    ]
    return found


async def first_of(
    fault: RealFault, cluster: RawCluster, endpoints: list[str], folder: Folder
) -> dict[str, Any]:
    """Asks up to three times, because the others notice only after a moment what has happened."""
    if fault.plain:
        endpoints = [each.replace("https:", "http:") for each in endpoints]
    if fault.stranger:
        (cluster.folder / "stranger").mkdir()
        Pki(cluster.folder / "stranger")
    options = options_of(cluster, endpoints, "stranger" if fault.stranger else "")
    for _ in range(3):
        found = await findings(folder, options)
        if found and found[0]["rule"] == fault.rule and fault.where in ("", found[0]["where"]):
            return found[0]
        await asyncio.sleep(1)
    raise AssertionError(found)


async def agree_to(folder: Folder, finding: dict[str, Any], code: int) -> Ended | None:
    """Runs the first command, if it is one of etcdpilot that needs nothing filled in."""
    command = next(iter(finding["commands"]), None)
    if command is None or command["placeholders"] or (command["argv"] or [""])[0] != "etcdpilot":
        return None
    words = command["argv"][1:]
    if words[0] == "doctor" and not code:  # a closer look shows the same finding again
        code = int(finding["severity"] in ("critical", "error"))
    asks = "--yes" in (await run(folder, *words, "--help")).out
    return await run(folder, *words, *(["--yes"] if asks else []), code=code)


async def start_as_printed(cluster: RawCluster, name: str, printed: str) -> None:
    member = cluster.members[name]
    member.kill()
    shutil.rmtree(cluster.folder / f"{name}.etcd")
    options = [word for word in printed.split() if word.startswith("--") and "=" in word]
    await by.started_again(cluster, member, *options)


async def follow(
    fault: RealFault, cluster: RawCluster, folder: Folder, first: dict[str, Any]
) -> None:
    """AssertionError if the finding stays, if a new error appears, or if a key is lost."""
    way = WAYS.get(fault.title, Way())
    async with client_of(cluster) as client:
        await way.before(cluster, client)
        ended = await agree_to(folder, first, way.code)
        if ended is not None and START_IT in ended.out:
            await start_as_printed(cluster, first["where"], ended.out)
            await agree_to(folder, first, 0)
        await way.after(cluster, client)
    running = [each.client_url for each in cluster.members.values() if each.process is not None]
    login = ("--user", f"root:{PASSWORD}") if fault.cause is by.with_users else ()
    options = (*options_of(cluster, running), *login)
    end = time.monotonic() + PATIENCE
    while not way.question and (left := unrepaired(first, await findings(folder, options))):
        assert time.monotonic() < end, left
    if fault.cause is not by.corrupt_alarm:  # it refuses reads too
        survivor = (*options_of(cluster, running[:1]), *login)
        assert KEPT in (await run(folder, "kv", "get", "kept", *survivor, code=0)).out


def unrepaired(first: dict[str, Any], found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """With two failed members, the first remedy repairs only one."""
    return [
        each
        for each in found
        if (each["rule"], each["where"]) == (first["rule"], first["where"])
        or (each["severity"] in ("critical", "error") and each["rule"] != first["rule"])
    ]
