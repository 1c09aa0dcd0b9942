"""Decides with which settings a cluster is repaired: those with which it last ran.

What a command had begun to apply counts, once a member has it. Any other edit of the cluster file
counts only if it cures the fault.
"""

import re
from collections.abc import Collection, Iterator, Mapping

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd import space
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.state.generations import AppliedFile, SettingChange, Settings
from etcdpilot.planning.checks.applied_files import applied_settings, differences
from etcdpilot.planning.checks.files import lasting_lines, setting_lines
from etcdpilot.planning.checks.last_runs import releases
from etcdpilot.planning.converge.services import differing_options

VERSION = "etcd.version"
RELEASE = re.compile(r"etcd\.(version|source)\b")
ADDRESS = re.compile(r"members\[([^]]*)\]\.(host|retire|.*(address|urls|port)(\[.*)?)")
ENTRY = re.compile(r"members\[([^]]*)\]")
IN_MEMBER_FILES = re.compile(r"etcd\.|tls\.mode|hosts\.paths")
# How etcdpilot gets at hosts, stores and keys. No member notices these.
MEANS = re.compile(
    r"(hosts|members\[.*\])\.ssh\b|hosts\.kubernetes\.(kubeconfig|context)|etcd\.source\b"
    r"|(upkeep|state|adopted|backup(?!\.(on-members|(stream\.)?keep)))\b"
)
# The same, if only their values have changed.
PLACES = re.compile(r"tls\.(signer|given)\b|.*password-file")
# The record may come from a host, which must not name a command, a download or a secret file.
FROM_RECORD = re.compile(
    r"(members\[[^]]*\]|hosts|etcd)(\.(host|address|interface|retire|zone|version|profile|[a-z]+-port"
    r"|([a-z-]+-urls|extra-names)\[.*\]|options(\..*)?|paths\.[a-z-]+|service\.(user|name|unit)))?"
    r"|etcd\.source\.directory|tls\.(?!signer|given).*|auth(?!.*password).*|backup\.(stream\.)?keep.*"
)
BESIDE_MEMBERS = ("auth", "backup", "consumers")


def distrusted(settings: Settings, file: Settings) -> dict[str, str | None]:
    """Return the values of the `file` for the settings that only it may give."""
    edits = (
        each
        for each in differences(file, settings)
        if each.after is not None or each.key == "hosts.kind"
    )
    return {each.key: each.before for each in edits if not FROM_RECORD.fullmatch(each.key)}


def goal_settings(
    file: Settings,
    applied: AppliedFile,
    inputs: PlanningInput,
    displaced: Collection[str],
    *,
    has_failed: bool,
) -> Settings:
    """`inputs` are those of the `file`. The `displaced` members fail at their old addresses.
    `has_failed`: the last change makes a member fail."""
    ran = last_run_settings(applied, inputs)
    last_change = {each.key for x in applied.changes[-1:] for each in x}
    is_in_force = not has_other_settings(inputs)  # earlier releases did not record a restore
    is_adopted_again = any(each.key.startswith("adopted.") for each in differences(ran, file))
    ids = {as_hex(each.id) for each in inputs.entries.values()}
    listed = {name for name, each in inputs.recorded.member_ids if each in ids or not ids}

    def counts(edit: SettingChange) -> bool:
        key = edit.key
        if is_in_force and IN_MEMBER_FILES.match(key):
            return True
        if is_adopted_again and key.startswith("tls.") and key != "tls.mode":
            return True
        if RELEASE.match(key) and ran.get(VERSION) != file.get(VERSION):
            return inputs.wanted.version in releases(inputs).values()
        if (entry := ENTRY.match(key)) and (entry[0] in file) != (entry[0] in ran):
            return (entry[0] in file) == (entry[1] in listed)
        if address := ADDRESS.fullmatch(key):
            return address[1] in displaced and retired(address[1]) not in needed_leavers(inputs)
        if MEANS.match(key) or (PLACES.match(key) and None not in (edit.before, edit.after)):
            return True
        is_correction = key in last_change and edit.after != applied.settings.get(key)
        return (has_failed and is_correction) or raises_quota(edit, inputs)

    return with_values(ran, {x.key: x.after for x in differences(ran, file) if counts(x)})


def without_pending_edits(file: Settings, applied: Settings) -> Settings:
    """Return the applied settings, with the means of the `file` to get at hosts and stores."""

    def is_means(edit: SettingChange) -> bool:
        key = edit.key
        if entry := ENTRY.match(key):
            place = (entry[0], f"{entry[0]}.host")
            return bool(MEANS.match(key)) and all(file.get(x) == applied.get(x) for x in place)
        if RELEASE.match(key):
            return file.get(VERSION) == applied.get(VERSION)
        is_moved_file = key.endswith("password-file") and None not in (edit.before, edit.after)
        return bool(MEANS.match(key)) or is_moved_file

    return with_values(applied, {x.key: x.after for x in differences(applied, file) if is_means(x)})


def last_run_settings(applied: AppliedFile, inputs: PlanningInput) -> Settings:
    """Take back a release or an option that has reached no member, or was rolled back."""
    unreached = {each.key: each.after for each in unreached_settings(inputs)}
    last = (each for changes in applied.changes[-1:] for each in changes)
    values = {x.key: x.before for x in last if x.key in unreached and x.after == unreached[x.key]}
    running = set(map(str, releases(inputs).values()))
    former = next((x for x in applied_settings(applied) if x.get(VERSION) in running), None)
    edits = differences(applied.settings, former) if former else ()
    values |= {each.key: each.after for each in edits if RELEASE.match(each.key)}
    settings = with_values(applied.settings, values)
    for name in needed_leavers(inputs):
        entry, host = f"members[{plain_name(name)}]", inputs.wanted.machine(name).host
        before = next(
            (x for x in applied_settings(applied) if x.get(f"{entry}.host") == host), settings
        )
        edits = differences(settings, before)
        settings = with_values(settings, {x.key: x.after for x in edits if x.key.startswith(entry)})
    return settings


def needed_leavers(inputs: PlanningInput) -> list[str]:
    """Name the voters whose removal or move cannot even begin, because there is no quorum."""
    members, hosts = inputs.observed.membership, inputs.observed.reachable
    leaving = () if members.quorum.holds else sorted(members.voters & inputs.wanted.former_names)
    with_data = (name for name in leaving if name in hosts and hosts[name].data.has_member)
    return [x for x in with_data if plain_name(x) not in members.names - {x}]


def with_values(settings: Settings, values: Mapping[str, str | None]) -> Settings:
    return {key: value for key, value in {**settings, **values}.items() if value is not None}


def unreached_settings(inputs: PlanningInput) -> Iterator[SettingChange]:
    """Yield the release and the options of the cluster file that no member has."""
    wanted, present = inputs.wanted, set(releases(inputs).values())
    if present and wanted.version and wanted.version not in present:
        yield SettingChange(VERSION, str(min(present)), str(wanted.version))
    running = [x for x, host in inputs.observed.with_hosts(wanted.members) if host.runs]
    differing = [set(differing_options(inputs, each.name)) for each in running]
    for option in sorted(set.intersection(*differing) if differing else ()):
        yield SettingChange(
            f"etcd.options.{option}", None, dict(running[0].options).get(option, "")
        )


def raises_quota(edit: SettingChange, inputs: PlanningInput) -> bool:
    is_full = any(each.type is AlarmType.NOSPACE for each in inputs.observed.etcd.alarms)
    statuses = inputs.observed.etcd.answers.values()
    present = max((max(x.db_size / space.FULL, x.db_size_quota or 0) for x in statuses), default=0)
    quota = min(each.quota or space.DEFAULT_QUOTA for each in inputs.wanted.members)
    return is_full and "quota" in edit.key and quota > present


def has_other_settings(inputs: PlanningInput) -> bool:
    """Tell whether the hosts differ from the cluster file."""
    configured = [
        (file, there.text)
        for member, host in inputs.observed.with_hosts(inputs.wanted.members)
        for file in inputs.files[member.name]
        if setting_lines(file) and (there := host.file(file.path))
    ]
    has_other_release = set(releases(inputs).values()) - {inputs.wanted.version}
    has_other_files = any(setting_lines(file) != lasting_lines(text) for file, text in configured)
    return has_other_files or bool(has_other_release) or not configured
