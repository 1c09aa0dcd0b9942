"""Compares the files that would start the members of a cluster file with the wanted ones."""

from collections.abc import Iterator

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.evidence import EditedStart
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.planning.checks.files import lasting_lines, setting_lines
from etcdpilot.rendering.process_options import options_in_force


def edited_starts(inputs: PlanningInput) -> Iterator[EditedStart]:
    """Yield the running members whose unit or environment file differs from the cluster file.

    A file that they use and that is missing counts as a difference too.
    """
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
        missing = []
        for used_path in sorted(used & wanted.keys()):
            is_named = any(used_path in file.text for file in files)
            if is_named and host.file(used_path) is None:
                missing.append(used_path)
        if missing or any(
            lasting_lines(file.text) != setting_lines(wanted[file.path]) for file in files
        ):
            yield EditedStart(member.name, tuple(files), tuple(missing), member.paths.data)
