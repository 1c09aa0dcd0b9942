"""Sums up a log of any length: what its lines mean, how often and when, in bounded memory."""

import re
from collections.abc import Iterable
from copy import replace
from datetime import UTC, datetime
from itertools import islice

from etcdpilot.catalog.lookup import LONGEST, Match, MessageKind, entries, recognise, recognise_part
from etcdpilot.catalog.own_probes import ROUTINE_PROBES, with_callers
from etcdpilot.catalog.tally import NEAR, SOURCES, KnownLine, MessageTally, RefusedCaller
from etcdpilot.libs.log_formats import (
    Envelope,
    LogRecord,
    LogTime,
    parse_record,
    parse_time,
    unwrap,
    whole_entries,
)
from etcdpilot.libs.systemd_failures import failure_in
from etcdpilot.model.sentences import clean
from etcdpilot.model.shell_traces import without_arguments

VARIANTS = 10  # of one entry, or of unknown lines at one level; the last one takes all further ones
SAYS_LITTLE = (MessageKind.UNKNOWN, MessageKind.GENERIC, MessageKind.HARMLESS)
INFO = re.compile(r'[^{]*\{"level":"(?:info|debug)",[^{]*?"msg":"([^"]*)')
STACK = re.compile(
    r'\s*(?:goroutine |created by |Traceback |File "|at \S+\(|\S+\.go:\d+(?: \+0x|$)'
    r"|[\w./%@-]+\.\(\*|(?!\S*(?:Error|Exception)\b)[\w./%@-]+(?:\(.*\))?$|$)"
)
ALARMING = re.compile(
    r"(?:\b(?:failed|fatal|panic|cannot|could not|invalid|unable|rejected)|error|exception)\b", re.I
)
VARYING = re.compile(r'\b[a-f]*\d\w*|/[^\s,]+|(?<=[ =])"[^" ]*"')  # numbers, keys and names
OWN_FORMATS = ("capnslog", "zap", "etcdpilot", "raft", "grpc")
NEIGHBOURS_FORMATS = ("logrus", "logrus on a terminal", "klog", "milvus")
COMMON_CURES = (
    "certificates",
    "handshakes",
    "dns",
    "disks",
    "limits",
    "missing-files",
    "client-api",
)
ABOUT_ETCD = re.compile(r"etcd|:23[789]\d|data ?store|transport: |command failed|session", re.I)
OTHER_SERVICE = re.compile(r"\[talos\]|:(?:6443|9345|102\d\d|5432|8008)\b|to upstream")
OTHER_PORT = re.compile(r"dial tcp \S{1,255}:(?:644[34]|9345|102\d\d):")
# Other programs in the journal of a whole host.
BYSTANDER = re.compile(
    r" (?:sshd|sudo|CRON|crond|rkt|snapd|chronyd|rsyslogd|NetworkManager|systemd-\w+)\[\d+\]: "
)
VICTIM = re.compile(r"(?:Kill(?:ed)? process \d+ \(|oom-kill:\S{1,2000},task=)(\w+)")
SYSTEMD = re.compile(r"(?:Start|Stopp)(?:ing|ed) (?!task)|\S+\.service: |-- |\[WARNING\] Depr")
REFUSALS = 1000  # that are judged together
SAMPLE = 300  # lines
SOURCE_LENGTH = 100
CLOSES = "closing etcd server"  # also without a signal, as inside k3s
REFUSED = re.compile(r"rejected connection(?: on (client|peer))?|ignoring common name")
OF_UNIT = re.compile(
    r"(?>\S*?(?:etcd|k3s|rke2|k0s))\S*\.service|Failed (?:at|with|to load) |Main process |[sS]tart "
    r"|\(?(?:code=\w+, )?status=\d"
    r"|(?=.*?[eE]tcd)(?:(?:Dependency|Assertion|Condition|.* was skipped) |.*Failed at step )"
)
PEER = re.compile(r"(?:peer|peer-id|remote-member-id|member|dial|read|write)\W+([0-9a-f]{12,16})")

LARGE_ANSWER, MANY_KEYS = 4_000_000, 5000
# etcd 3.4 has no fields. A client chooses the key in this line, so only its end counts.
OLD_RESULT = re.compile(r' with result "([^"]*)" took too long \((\S+)\) to execute$')
ANSWER = re.compile(r"range_response_count:(\d{1,12}) size:(\d{1,12})")
DURATION = re.compile(r"(?:(\d{1,6})m)?(\d{1,9}(?:\.\d+)?)(m?s)")
OWN_HOST = re.compile(r"localhost|127\.0\.|0\.0\.0\.0|\[::1?\]|/:")
NEVER_HARMLESS = ("certificates", "dns", "other-clusters")
UNKNOWN_PEER = re.compile("failed to find (?:remote peer|member)")

SHOWN_CHARACTERS = 400  # characters
PASSWORD = re.compile(r"(://[^/\s:@]*:)[^/\s]+(?=@)|(password[=:] ?)\S+", re.I)


class LogSummary:
    def __init__(
        self, lines: Iterable[str], *, is_message: bool = False, since: datetime | None = None
    ) -> None:
        """`is_message`: somebody asks about this very line, so it counts at any level. Lines before
        `since` are left out, if their time has a zone."""
        self.lines = 0
        self.records = 0  # one can have several lines
        self.has_levels = False
        self.is_message = is_message
        self.sample: list[str] = []  # its beginning, which shows the program
        self._since = since
        self._now = datetime.now(UTC)
        self._is_continued = False
        self._has_faulted = False
        self._variants: dict[str, dict[str, MessageTally]] = {}
        self._tallies: list[MessageTally] = []
        self._context = LineContext()
        self._refusals: list[KnownLine] = []
        for line, length in whole_entries(lines):
            self._read(line)
            self.lines += length
            self.records += bool(line.strip())
            if len(self.sample) < SAMPLE:
                self.sample.append(line[:LONGEST])
        self._count_refusals()
        for tally in self._tallies:
            tally.escalate_if_lasting()

    def take_as_excerpt(self) -> None:
        """Count refusals that fill a log up to its end: a paste is too short for their rate."""
        for tally in self._tallies:
            if tally.caller is not RefusedCaller.ANY_CHECK or tally.entry.id in ROUTINE_PROBES:
                continue
            is_recent = all(x.last.seconds_after(tally.last) < NEAR for x in self._tallies)
            if is_recent and tally.count * 10 >= self.lines:
                tally.caller = RefusedCaller.OTHER

    def count_of(self, *entry_ids: str) -> int:
        return sum(each.count for each in self._tallies if each.entry.id in entry_ids)

    def ordered(self) -> list[MessageTally]:
        """Return what lasts, what is over, probes, and unknown lines. Causes come directly before
        their consequences."""
        waiting = [x for x in self._tallies if not (x.entry.is_step and x.is_over)]
        waiting.sort(key=lambda x: x.rank)
        result = []
        while waiting:
            tally = waiting[0]
            while cause := next(filter(tally.can_follow, waiting), None):
                tally = cause
            result.append(tally)
            waiting.remove(tally)
        return result

    def _read(self, line: str) -> None:
        if CLOSES in line:
            self._context.note_stop(unwrap(line.strip()).source[:SOURCE_LENGTH])
        if (info := INFO.match(line)) and not self.is_message and " P {" not in line:
            self.has_levels = True
            if not (match_at_info(info[1]) or '"error":' in line):  # most lines end here, unparsed
                return
        envelope = unwrap(line.replace("\N{NO-BREAK SPACE}", " ").strip())
        is_rest, self._is_continued = self._is_continued, envelope.is_partial
        record = parse_record(envelope)
        self.has_levels |= bool(record.level) and record.form in OWN_FORMATS
        is_stack = not record.level and STACK.match(record.words)
        is_bystander = (
            envelope.source
            and BYSTANDER.search(line, 0, 200)
            and not (record.form or ABOUT_ETCD.search(record.words))
        )
        if self._is_fault_in_database(record.words):
            self._note(Match(entries()["page-fault"], (), is_fallback=True), record, envelope)
        if not self.is_message and (is_rest or is_stack or is_bystander):
            return
        match = self._match(record)
        # Such as source code in a traceback, or etcd's list of its options.
        is_indented = not record.form and (envelope.text if envelope.time else line)[:1].isspace()
        if match and not (is_indented and match.entry.kind in SAYS_LITTLE):
            self._note(match, record, envelope)

    def _is_fault_in_database(self, words: str) -> bool:
        """Tell whether this frame of a stack is of bbolt, and the one that has got a signal."""
        if not words.endswith(")"):  # such as the file of a frame
            return False
        has_faulted, self._has_faulted = self._has_faulted, words.startswith("runtime.sigpanic(")
        return has_faulted and "/bbolt" in words

    def _match(self, record: LogRecord) -> Match | None:
        is_etcds = record.form in OWN_FORMATS or SYSTEMD.match(record.words)
        if record.level == "info" and not self.is_message:
            match = match_at_info(record.words, neighbours=not is_etcds)
            return None if match and is_about_another(match, record) else match
        if of_unit := recognise_unit_line(record.words):
            return of_unit
        match = recognise(record.words, neighbours=not is_etcds)
        is_clients = "target" in record.fields  # etcd's Go client, in any program
        if is_clients or (
            match is None and (record.level or self.is_message)
        ):  # also others' lines
            match = recognise(record.words, neighbours=True)
        if match is None and self.is_message:
            match = recognise_part(record.words)
        if match and not (hides_the_cause(match, record) or is_about_another(match, record)):
            return match
        if match or record.level or self.is_message or ALARMING.search(record.words):
            return Match(entries()["unknown"], (), is_fallback=True)
        return None

    def _note(self, match: Match, record: LogRecord, envelope: Envelope) -> None:
        time, source = parse_time(record.time[:40], self._now), envelope.source[:SOURCE_LENGTH]
        if self._since and time.at and not time.lacks and time.at < self._since:
            return
        refusal = REFUSED.search(record.words)
        refused = (refusal[1] or "caller") if refusal else ""
        texts = record.words[:LONGEST], envelope.text[:LONGEST]
        for meaning in self._context.meanings(match, record, source, time):
            line = KnownLine(meaning, self.lines + 1, *texts, record.level, time, source, refused)
            if refused and not (self.is_message or meaning.entry.until):
                self._refusals.append(line)
            else:
                self._count(line)
        if len(self._refusals) >= REFUSALS:
            self._count_refusals(keep=REFUSALS // 10)

    def _count_refusals(self, keep: int = 0) -> None:
        """Whose a refusal is may show only in the next lines, so the last ones can be kept."""
        done = len(self._refusals) - keep
        for line, caller in islice(with_callers(self._refusals), done):
            self._count(line, caller)
        del self._refusals[:done]

    def _count(self, line: KnownLine, caller: RefusedCaller = RefusedCaller.OTHER) -> None:
        entry, time = line.match.entry, line.time
        peer = PEER.search(line.text) if "peer-active" in (entry.id, entry.until) else None
        origin = (line.source, peer[1] if peer else "")
        counted = self._tally_for(line, caller)
        counted.add(time, origin, line.text)
        for ending in self._variants.get(counted.until, {}).values():
            # Talos lists its events by age, with the newest first.
            if time.lacks == "date" and ending.last.seconds_after(time) > 0:
                counted.end(ending.last, origin)
        for tally in self._tallies if entry.at_info else ():
            if tally.until == entry.id:
                tally.end(time, origin)
            if entry.id == "begins":
                tally.began.pop(line.source, None)

    def _tally_for(self, line: KnownLine, caller: RefusedCaller) -> MessageTally:
        match, entry = line.match, line.match.entry
        group, variant = entry.id, match.sentence + line.refused + caller.name
        if entry.kind is MessageKind.UNKNOWN:
            group, variant = f"level {line.level}", VARYING.sub("", line.words[:300])[:150]
        variants = self._variants.setdefault(group, {})
        if variant not in variants and len(variants) >= VARIANTS:
            variant = "…"
            match = Match(entry, ("…", "…"), match.is_fallback)
        if variant not in variants:
            until = entry.until or ("serves" if entry.cure == "no-answer" else "")
            tally = MessageTally(
                match,
                line.words,
                line.number,
                until,
                line.level,
                line.refused,
                line.time,
                line.time,
            )
            tally.caller = caller
            variants[variant] = tally
            self._tallies.append(tally)
        tally = variants[variant]
        if line.level == "fatal":
            tally.level, tally.until = "fatal", tally.until or "serves"
        return tally


def recognise_unit_line(line: str) -> Match | None:
    """Look up a line of systemd about a unit of etcd."""
    if not OF_UNIT.match(line) or (found := failure_in([line[:LONGEST]])) is None:
        return None
    failure, _ = found
    name = f"systemd-{failure.name.lower()}"
    entry = entries().get(name, entries()["systemd"])
    named = ", ".join(list(failure.directives)[:6])
    todo = entry.todo + (f" In the unit, look at settings such as {named}." if named else "")
    return Match(replace(entry, id=name, todo=todo), (failure.sentence,), is_fallback=False)


def match_at_info(words: str, *, neighbours: bool = False) -> Match | None:
    """Judge a line by its words: etcd 3.4 and k3s also log faults at the level `info`."""
    match = recognise(words, neighbours=neighbours)
    if match and match.entry.kind is MessageKind.HARMLESS:
        return match if match.entry.at_info else None
    if ALARMING.search(words):
        return match or Match(entries()["unknown"], (), is_fallback=True)
    went_well = match and match.is_fallback and not (match.entry.is_symptom or match.entry.is_step)
    return None if went_well else match


def is_about_another(match: Match, record: LogRecord) -> bool:
    """Tell whether a neighbour reports a common error, such as a missing file, and not of etcd."""
    if match.entry.id == "out-of-memory" and (victim := VICTIM.search(record.words)):
        return not victim[1].startswith(("etcd", "k3s", "milvus"))
    if match.entry.id == "expired" and " is before " in record.words:
        return False  # a clock that is behind concerns every program of its host
    if match.entry.cure == "no-answer" and OTHER_PORT.search(record.words):
        return match.is_fallback
    is_neighbours = record.form in NEIGHBOURS_FORMATS or OTHER_SERVICE.search(record.words)
    if not is_neighbours or record.form in OWN_FORMATS or match.entry.id not in entries():
        return False
    is_common = match.is_fallback or match.entry.cure in COMMON_CURES
    return is_common and record.level != "fatal" and not ABOUT_ETCD.search(record.words)


def hides_the_cause(match: Match, record: LogRecord) -> bool:
    """Tell whether only the words around an error are known, and not the error."""
    if match.entry.kind is MessageKind.GENERIC and match.is_fallback:
        return bool(re.search(r": \S| \(", record.words.removeprefix("panic: ")))
    return match.entry.kind is MessageKind.HARMLESS and record.level == "fatal"


def meaning(name: str, *values: str) -> Match:
    return Match(entries()[name], values, is_fallback=False)


class LineContext:
    """Remembers the last election and the last start of each member, and whether it is stopping."""

    def __init__(self) -> None:
        self._elected: dict[str, LogTime] = {}
        self._started: dict[str, tuple[tuple[str, ...], str]] = {}  # by source: who, and where
        self._had_data: dict[tuple[str, ...], tuple[LogTime, str]] = {}
        self._stopping: set[str] = set()

    def note_stop(self, source: str) -> None:
        """Ignore its unknown peers until its next start: a member drops all peers as it stops."""
        if len(self._stopping) < SOURCES:
            self._stopping.add(source)

    def meanings(self, match: Match, record: LogRecord, source: str, time: LogTime) -> list[Match]:
        """Return what to count for this line. A start also stays a start."""
        for table in (self._elected, self._started, self._had_data):
            if len(table) > SOURCES:
                table.clear()
        name = match.entry.id
        if name == "stops":
            self.note_stop(source)
        elif name in ("begins", "serves"):
            self._stopping.discard(source)
        elif name == "stranger" and source in self._stopping and UNKNOWN_PEER.search(record.words):
            return []
        if name == "slow-request":
            return [self._why_slow(record, source, time) or match]
        if name == "begins" and "member-initialized" in record.fields:
            return [*self._start_with_fields(record, source, time), match]
        if name in ("resumes", "started-empty") and match.values:
            self._started[source] = (source, *match.values), ""
            return self._start(source, time, has_data=name == "resumes") or [match]
        if name == "elected":
            self._elected[source] = time
        elif name == "serves" and source in self._started:
            self._start(source, time, has_data=True)
        return [by_fields(match, record) or match]

    def _why_slow(self, record: LogRecord, source: str, time: LogTime) -> Match | None:
        error, answer, took = (str(record.fields.get(x, "")) for x in ("error", "response", "took"))
        if old := OLD_RESULT.search(record.words):
            error, answer, took = old[1], old[1], old[2]
        cause = recognise(error)
        if cause and cause.entry.id == "leader-changed":
            return meaning("waited-for-election")
        if cause and cause.entry.cure in ("quorum", "quota", "compare-data"):
            return cause
        if 0 < time.seconds_after(self._elected.get(source, time)) <= seconds_in(took):
            return meaning("waited-for-election")
        if cause and cause.entry.id in ("deadline", "request-timed-out"):
            return meaning("unanswered-request")
        read = ANSWER.match(answer)
        if read and (int(read[1]) >= MANY_KEYS or int(read[2]) >= LARGE_ANSWER):
            return meaning("large-read")
        return None

    def _start_with_fields(self, record: LogRecord, source: str, time: LogTime) -> list[Match]:
        def field(name: str) -> str:
            return str(record.fields.get(name, ""))[:300]

        member = (source, field("name"), field("initial-advertise-peer-urls"))
        self._started[source] = member, field("data-dir")
        has_data = field("member-initialized").lower() == "true"
        if not has_data and field("initial-cluster-state") == "existing":
            return [meaning("joins-empty")]
        if has_data and field("force-new-cluster").lower() == "true":
            return [*self._start(source, time, has_data=True), meaning("forced-new-cluster")]
        return self._start(source, time, has_data=has_data)

    def _start(self, source: str, time: LogTime, *, has_data: bool) -> list[Match]:
        member, directory = self._started[source]
        if has_data:
            self._had_data[member] = time, directory
            return []
        if member not in self._had_data or time.seconds_after(self._had_data[member][0]) < 0:
            return [meaning("started-empty")]
        _, former = self._had_data[member]
        if former and directory and former != directory:
            return [meaning("other-data-dir", former, directory)]
        return [meaning("data-vanished")]


def by_fields(match: Match, record: LogRecord) -> Match | None:
    name, fields = match.entry.id, record.fields
    if name == "buffer-full" and str(fields.get("remote-peer-active")).lower() == "false":
        return meaning("peer-inactive")
    if name == "refused-locally":
        target = str(fields.get("target", ""))
        if re.search(r":\d", target) and not OWN_HOST.search(target):
            return meaning("localhost-advertised")
    if match.entry.kind is MessageKind.HARMLESS and "error" in fields:
        error = recognise(str(fields["error"]))
        return error if error and error.entry.cure in NEVER_HARMLESS else None
    return None


def seconds_in(duration: str) -> float:
    if not (parts := DURATION.fullmatch(duration)):
        return 0
    return 60 * int(parts[1] or 0) + float(parts[2]) / (1000 if parts[3] == "ms" else 1)


def safe_line(text: str) -> str:
    """Return one short line without control characters and passwords."""
    line = PASSWORD.sub(r"\1\2***", " ".join(without_arguments(text).split()))
    return clean(line if len(line) <= SHOWN_CHARACTERS else f"{line[:SHOWN_CHARACTERS]}…")
