"""Decides with which settings a cluster is repaired: those with which it last ran.

What a command had begun to apply counts, once a member has it. Any other edit of the cluster file
counts only if it cures the fault.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd import space
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.state.generations import AppliedFile, SettingChange, Settings
from etcdpilot.planning.checks.file_differences import lasting_lines, setting_lines
from etcdpilot.planning.checks.outdated import applied_settings, differences
from etcdpilot.planning.checks.running_releases import releases
from etcdpilot.planning.converge.service_order import differing_options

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
# What `adopt` writes out, although the lost cluster file had it by default or in its state.
FOUND_BY_ADOPTION = re.compile(
    r"token$|tls\.(?!mode$)|hosts\.service\.(unit|user)$|backup\.on-members"
)
BESIDE_MEMBERS = ("auth", "backup", "consumers")


def distrusted(settings: Settings, file: Settings) -> dict[str, str | None]:
    """Return the values of the cluster `file` for the settings that a record must not change.

    Recorded `settings` may come from a host, which must not name a command, a download or a secret
    file.
    """
    from_file = {}
    for edit in differences(file, settings):
        is_set_by_record = edit.after is not None or edit.key == "hosts.kind"
        if is_set_by_record and not FROM_RECORD.fullmatch(edit.key):
            from_file[edit.key] = edit.before
    return from_file


def goal_settings(
    file: Settings,
    applied: AppliedFile,
    inputs: PlanningInput,
    displaced: Collection[str],
    *,
    has_failed: bool,
) -> Settings:
    """Return the settings to repair with: those that last ran, and the edits that cure the fault.

    `inputs` are those of the cluster `file`. The `displaced` members fail at their old addresses.
    `has_failed` says that the last change makes a member fail.
    """
    ran = last_run_settings(applied, inputs)
    last_change = {edit.key for edit in last_edits(applied)}
    is_in_force = not has_other_settings(inputs)  # earlier releases did not record a restore
    is_adopted_again = any(edit.key.startswith("adopted.") for edit in differences(ran, file))
    ids = {as_hex(each.id) for each in inputs.entries.values()}
    listed = {name for name, each in inputs.recorded.member_ids if each in ids or not ids}

    def counts(edit: SettingChange) -> bool:
        """Tell whether the repair applies this edit of the cluster file, which has not run yet.

        It does if the members have it already, or if it only changes how etcdpilot reaches hosts
        and files. It also does if it cures the fault: a displaced member's new address, a
        correction of the failed change, or a higher quota under NOSPACE.
        """
        key = edit.key
        if is_in_force and IN_MEMBER_FILES.match(key):
            return True
        if is_adopted_again and FOUND_BY_ADOPTION.match(key):
            return True
        if RELEASE.match(key) and ran.get(VERSION) != file.get(VERSION):
            return inputs.wanted.version in releases(inputs).values()
        entry = ENTRY.match(key)
        if entry and (entry[0] in file) != (entry[0] in ran):  # it adds or removes a member
            return (entry[0] in file) == (entry[1] in listed)
        if address := ADDRESS.fullmatch(key):
            return address[1] in displaced and retired(address[1]) not in needed_leavers(inputs)
        if MEANS.match(key) or (PLACES.match(key) and None not in (edit.before, edit.after)):
            return True
        is_correction = key in last_change and edit.after != applied.settings.get(key)
        return (has_failed and is_correction) or raises_quota(edit, inputs)

    return with_values(
        ran, {edit.key: edit.after for edit in differences(ran, file) if counts(edit)}
    )


def last_edits(applied: AppliedFile) -> Sequence[SettingChange]:
    """Return the edits of the last change that was applied, or none."""
    return applied.changes[-1] if applied.changes else ()


def without_pending_edits(file: Settings, applied: Settings) -> Settings:
    """Return the applied settings, plus the `file`'s edits of how to reach hosts and stores."""

    def is_means(edit: SettingChange) -> bool:
        """Tell whether an edit only changes how etcdpilot reaches a host, a store or a file."""
        key = edit.key
        if entry := ENTRY.match(key):
            place = (entry[0], f"{entry[0]}.host")
            return bool(MEANS.match(key)) and all(
                file.get(each) == applied.get(each) for each in place
            )
        if RELEASE.match(key):
            return file.get(VERSION) == applied.get(VERSION)
        is_moved_file = key.endswith("password-file") and None not in (edit.before, edit.after)
        return bool(MEANS.match(key)) or is_moved_file

    return with_values(
        applied, {edit.key: edit.after for edit in differences(applied, file) if is_means(edit)}
    )


def last_run_settings(applied: AppliedFile, inputs: PlanningInput) -> Settings:
    """Return the settings with which the members last ran.

    These are the applied ones, without a release or an option that has reached no member or was
    rolled back, and with the voters that the quorum needs although they were to leave.
    """
    unreached = {each.key: each.after for each in unreached_settings(inputs)}
    values = {}
    for edit in last_edits(applied):
        if edit.key in unreached and edit.after == unreached[edit.key]:
            values[edit.key] = edit.before
    running = set(map(str, releases(inputs).values()))
    former = next(
        (settings for settings in applied_settings(applied) if settings.get(VERSION) in running),
        None,
    )
    edits = differences(applied.settings, former) if former else ()
    values |= {edit.key: edit.after for edit in edits if RELEASE.match(edit.key)}
    settings = with_values(applied.settings, values)
    for name in needed_leavers(inputs):
        entry, host = f"members[{plain_name(name)}]", inputs.wanted.machine(name).host
        before = next(
            (
                settings
                for settings in applied_settings(applied)
                if settings.get(f"{entry}.host") == host
            ),
            settings,
        )
        edits = differences(settings, before)
        settings = with_values(
            settings, {edit.key: edit.after for edit in edits if edit.key.startswith(entry)}
        )
    return settings


def needed_leavers(inputs: PlanningInput) -> list[str]:
    """Name the voters that were to leave or move, but that a repair keeps to regain the quorum.

    There are none while the cluster has a quorum. Only those on reachable hosts with data count,
    and only if no replacement for them is in the member list yet.
    """
    members, hosts = inputs.observed.membership, inputs.observed.reachable
    leaving = () if members.quorum.holds else sorted(members.voters & inputs.wanted.former_names)
    with_data = (name for name in leaving if name in hosts and hosts[name].data.has_member)
    return [member for member in with_data if plain_name(member) not in members.names - {member}]


def with_values(settings: Settings, values: Mapping[str, str | None]) -> Settings:
    """Return the settings with these values. A value of None deletes its key."""
    return {key: value for key, value in {**settings, **values}.items() if value is not None}


def unreached_settings(inputs: PlanningInput) -> Iterator[SettingChange]:
    """Yield the release and the options that the cluster file asks for, and no member has.

    For options, only running members are compared. Without any, no option is yielded.
    """
    wanted, present = inputs.wanted, set(releases(inputs).values())
    if present and wanted.version and wanted.version not in present:
        yield SettingChange(VERSION, str(min(present)), str(wanted.version))
    running = [x for x, host in inputs.observed.with_hosts(wanted.members) if host.runs]
    differing = [set(differing_options(inputs, member.name)) for member in running]
    for option in sorted(set.intersection(*differing) if differing else ()):
        yield SettingChange(
            f"etcd.options.{option}", None, dict(running[0].options).get(option, "")
        )


def raises_quota(edit: SettingChange, inputs: PlanningInput) -> bool:
    """Tell whether this edit raises the quota of a database that has the alarm NOSPACE."""
    is_full = any(alarm.type is AlarmType.NOSPACE for alarm in inputs.observed.etcd.alarms)
    statuses = inputs.observed.etcd.answers.values()
    quotas = (max(status.db_size / space.FULL, status.db_size_quota or 0) for status in statuses)
    present = max(quotas, default=0)
    quota = min(member.quota or space.DEFAULT_QUOTA for member in inputs.wanted.members)
    return is_full and "quota" in edit.key and quota > present


def has_other_settings(inputs: PlanningInput) -> bool:
    """Tell whether the hosts have other options or another release than the cluster file.

    That is also assumed if no file of any host was read.
    """
    configured = []
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        for file in inputs.files[member.name]:
            on_host = host.file(file.path)
            if on_host and setting_lines(file):
                configured.append((file, on_host.text))
    has_other_release = set(releases(inputs).values()) - {inputs.wanted.version}
    has_other_files = any(setting_lines(file) != lasting_lines(text) for file, text in configured)
    return has_other_files or bool(has_other_release) or not configured
