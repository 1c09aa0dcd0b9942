"""Reads the generations that the hosts have recorded."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING

from msgspec import Struct, field

from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.inputs import CLUSTER_FILE
from etcdpilot.model.json_values import from_json
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import Generation
from etcdpilot.rendering.marker import generation_path

if TYPE_CHECKING:
    from etcdpilot.hosts.cluster_hosts import ClusterHosts

ANSWER_SECONDS = 15.0  # after the login


class HostGenerations(Struct, frozen=True):
    """By member, for the hosts that have answered. None: it has none, or a damaged one.

    `failures` says for each of the others why it has not.
    """

    found: dict[str, Generation | None]
    failures: dict[str, str] = field(default_factory=dict)

    def newest_of(self, cluster_ids: set[str]) -> Generation | None:
        """A host may have the record of an earlier cluster with the same name."""
        ours = (x for x in self.found.values() if x and cluster_ids.intersection(x.cluster_ids))
        return max(ours, key=lambda each: (each.made.at, bool(each.parts)), default=None)


async def read_generations(
    wanted: ClusterSpec, hosts: ClusterHosts, seconds: float | None = None
) -> HostGenerations:
    """`seconds`: for each host, with its login."""
    found: dict[str, Generation | None] = {}
    failures: dict[str, str] = {}

    async def read(name: str) -> None:
        try:
            async with timeout_after_questions(seconds):
                found[name] = await generation_on(name, wanted, hosts)
        except HostFailed as error:
            failures[name] = error.summary
        except TimeoutError:
            failures[name] = f"{wanted.machine(name).host} did not answer in time."

    if wanted.abilities.records_generation:
        await asyncio.gather(*(read(each.name) for each in (*wanted.members, *wanted.former)))
    return HostGenerations(found, failures)


async def generation_on(name: str, wanted: ClusterSpec, hosts: ClusterHosts) -> Generation | None:
    host, content = await hosts.host(name), bytearray()

    def keep(piece: bytes) -> None:
        if len(content) < 4 * CLUSTER_FILE.largest:
            content.extend(piece)

    try:
        async with timeout_after_questions(ANSWER_SECONDS):
            await host.fetch(generation_path(wanted, wanted.machine(name)), keep)
        generation: Generation = from_json(Generation, json.loads(content))
    except FileNotFoundError, ValueError, RecursionError:
        return None
    return generation
