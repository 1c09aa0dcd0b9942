"""Finds files that a member has lost or cannot read, and takes their text from other views."""

import re
from collections.abc import Iterator, Mapping

from etcdpilot.diagnosing.views.member_mistakes import MemberComparison, Mistake
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.advice import Act, instruct
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.rendering.options import variable
from etcdpilot.rendering.process_options import configured_options

ROLES = {"EnvironmentFile": FileRole.ENVIRONMENT, "config-file": FileRole.CONFIG}
ADVERTISED = ("advertise-client-urls", "initial-advertise-peer-urls")
# New options are written beside the first one.
BEGINNINGS = {FileRole.UNIT: "[Service]\nEnvironment=ETCD_NAME=x\n", FileRole.CONFIG: "name: x\n"}
OPEN_QUOTE = re.compile(r'^Environment="(ETCD_\w+)=[^\s"\\]+$', re.MULTILINE)
# In a configuration file, only the options of TLS are indented.
INDENT = re.compile(r"^[ \t]+(?=name:|[\w-]+-(urls|dir):|initial-)", re.MULTILINE)


def without_options(member: MemberComparison) -> Iterator[Mistake]:
    """Report a file that is empty or gone, or of which nothing is read.

    The unit of a package still gives it a name and a data directory, so it may run, on localhost.
    """
    entries = member.evidence.member_list
    peers = [member.peer_url, *urls_in(*(url for each in entries for url in each.peer_urls))]
    is_expected = any(x.host in member.seen.addresses and not x.is_loopback for x in peers)
    is_expected |= "listen-client-urls" in member.served
    is_bare = member.options.keys() <= {"name", "data-dir", "config-file"}
    if not (is_bare and is_expected) and not (member.crash and not member.options):
        return
    bad_files = member.view.examination.bad_files
    texts = {each.path: each.text for each in member.installed.files}
    gone = (x for x in bad_files if x.role in ROLES and x.path not in texts)
    file = next((StartFile(x.path, ROLES[x.role], "") for x in gone), member.installed.files[-1])
    why = "etcd gets none of them."
    if file.role is FileRole.UNIT and "[Service]" not in file.text and "ETCD_" in file.text:
        state, text = "lacks the line [Service]", f"[Service]\n{file.text}"
    elif file.role is FileRole.CONFIG and file.text.strip():
        state, text = "has a line that must not be indented", INDENT.sub("", file.text)
        if text == file.text or not configured_options(text):
            return
    else:
        state = "has no URLs, so a file may be missing" if file.text.strip() else "is empty"
        options, why = lost_options(member)
        text = text_with(options, file, member) if options else file.text
    what = f"Its options are missing: {file.path} {state if file.path in texts else 'is missing'}."
    edit = FileEdit(target_of(member.installed), file.path, texts.get(file.path), text)
    edits = (edit,) if text != file.text else ()
    yield Mistake(
        "CLU-070",
        what,
        why,
        todo=instruct("Put its options back, and restart it.", Act.RESTART),
        edits=edits,
    )


def lost_options(member: MemberComparison) -> tuple[Mapping[str, str | None], str]:
    """Return all its options or none, and where they come from."""
    if member.seen.running and "listen-client-urls" in member.seen.running:
        return member.seen.running, "Its process still has them."
    if "listen-client-urls" in member.served:
        urls = urls_in(*(member.served.get(name) or "" for name in ADVERTISED))
        if former := sorted({url.host for url in urls if not member.may_have(url.host)}):
            return {}, f"Its journal has them, but with {former[0]}, which is not this host's now."
        return member.served, "Its journal has the options with which it last served."
    names = (name for each in member.others for name in each.options if name in BY_NAME)
    usual = {name: member.agreed(name) for name in names}
    is_listed = usual.get("name") == member.name != "default" and member.is_located
    if is_listed and all(usual.values()) and member.seen.data_folders <= {usual.get("data-dir")}:
        return (
            usual,
            "The other members agree in all options, except for their names and addresses.",
        )
    return {}, "Neither its journal nor the other members show them."


def text_with(options: Mapping[str, str | None], file: StartFile, member: MemberComparison) -> str:
    from etcdpilot.lint.installed_files import MemberFiles

    others = [each for each in member.installed.files if each.path != file.path]
    text = file.text if file.text.strip() else BEGINNINGS.get(file.role, "")
    if file.role is FileRole.ENVIRONMENT:  # it overrides those of the unit
        text = "".join(f"{variable(x)}=x\n" for x in member.options if x in options) + text
    files = MemberFiles([*others, StartFile(file.path, file.role, text)])
    changed = files.with_options(
        {"name": member.installed.name, **options, "force-new-cluster": None}
    )
    return changed.files[-1].text if changed and changed.files[:-1] == others else file.text


def open_quotes(member: MemberComparison) -> Iterator[Mistake]:
    for file in member.installed.files:
        if file.path.startswith("/etc/") and (line := OPEN_QUOTE.search(file.text)):
            text = OPEN_QUOTE.sub(r'\g<0>"', file.text)
            edit = FileEdit(target_of(member.installed), file.path, file.text, text)
            what = f"{file.path}: {line[1]} has a quote that is not closed."
            yield Mistake(
                "LINT-005", what, "systemd ignores the line.", {}, member.fails, edits=(edit,)
            )


def lost_ca(member: MemberComparison) -> Iterator[Mistake]:
    for path, before, text in member.seen.right_cas:
        state = "is missing" if before is None else "has another CA" if before else "is empty"
        why = (
            "The other members all trust one CA, which has signed the certificate of this one too."
        )
        edit = FileEdit(target_of(member.installed), path, before, text)
        yield Mistake("CLU-070", f"Its trusted CA file {path} {state}.", why, edits=(edit,))
