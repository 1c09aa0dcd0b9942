"""One look at the hosts of all members, which serves both `doctor` and the checks of
certificates."""

import asyncio
from contextlib import suppress
from copy import replace

from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import AuthorityBundle, FileSpec, Text
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.observing.installed.local_consumers import FILES
from etcdpilot.observing.members.cluster_observation import Files, look
from etcdpilot.observing.members.signs import Hosts


async def look_at_hosts(
    wanted: ClusterSpec, files: Files, hosts: ClusterHosts, within: float | None = None
) -> Hosts:
    """Also reads the marker, the trusted CAs, and the settings of consumers. Hosts that do not
    answer `within` so many seconds are left out, so that the others need not wait."""
    of_consumers = FILES if wanted.abilities.has_separate_machines else ()
    asks_api = not wanted.abilities.has_shell
    if within:
        within = scaled(within)

    async def of(name: str) -> Known[HostObservation] | Unknown:
        bundles = [file.path for file in files[name] if isinstance(file.content, AuthorityBundle)]
        paths = (*bundles, wanted.member(name).paths.marker, *of_consumers)
        texts = (FileSpec(path, 0o600, "root", Text("")) for path in paths)
        if hosts.login_seconds:  # the login has its own limit
            with suppress(HostFailed):
                await hosts.reach(name)
        try:
            async with timeout_after_questions(within):
                host = await look(wanted, name, (*files[name], *texts), hosts)
        except TimeoutError:
            why = f"{'Kubernetes' if asks_api else 'it'} did not answer within {within:.0f} s"
            return Unknown(why, is_api_failure=asks_api)
        if isinstance(host, Unknown):
            return host
        # Plans take these for certificates that the member shows.
        leaves = tuple(each for each in host.value.certificates if each[0] not in bundles)
        return Known(replace(host.value, certificates=leaves))

    names = [member.name for member in wanted.members]
    return tuple(zip(names, await asyncio.gather(*map(of, names)), strict=True))
