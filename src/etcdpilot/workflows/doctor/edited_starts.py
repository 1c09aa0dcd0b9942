"""Compares the files that would start the members of a cluster file with the wanted ones."""

from collections.abc import Iterator

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.evidence import EditedStart
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.planning.checks.files import lasting_lines, setting_lines
from etcdpilot.rendering.process_options import options_in_force


def edited_starts(inputs: PlanningInput) -> Iterator[EditedStart]:
    """Yield the running members whose files differ. A file is missing only if it is in use."""
    if not inputs.wanted.abilities.has_shell:
        return
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        wanted = {each.path: each for each in inputs.files[member.name]}
        service = host.file(host.service.fragment)
        if not host.runs or service is None or service.path not in wanted:
            continue
        role = FileRole.UNIT if service.path.endswith(".service") else FileRole.SHELL
        files = [StartFile(service.path, role, service.text)]
        used = set(options_in_force(host).values())
        if (path := member.paths.env_file) in wanted and path in service.text:
            used.add(path)
            if variables := host.file(path):
                files.append(StartFile(path, FileRole.ENVIRONMENT, variables.text))
        named = (x for x in sorted(used & wanted.keys()) if any(x in each.text for each in files))
        missing = tuple(each for each in named if host.file(each) is None)
        if missing or any(lasting_lines(x.text) != setting_lines(wanted[x.path]) for x in files):
            yield EditedStart(member.name, tuple(files), missing, member.paths.data)
