"""What each code and each phrase of a finding claims: one of its facts must be true.

Write a row from the meaning of a code in docs/reference/codes.md, never to let a case pass.
"""

from lab.generators.broken.disturbed.faults import CLIENTS, DATA, RESTART, SERVICE, Fact

NO_PROCESS = (Fact.STOPPED, Fact.NO_START, Fact.KILLED)
NO_LEADER = (Fact.NO_QUORUM, Fact.ELECTION)
NO_SERVICE = (Fact.SILENT, *NO_LEADER)
CRASHED = (Fact.NO_START, Fact.KILLED, Fact.KILLED_BEFORE)
CLOSED = (Fact.CLIENT_PORT, Fact.PEER_PORT)
OUT_OF_REACH = (Fact.HIDDEN, Fact.REMOTE, Fact.CLIENT_PORT, *NO_SERVICE)

# At any severity
CODES = {
    "CLU-003": NO_LEADER,
    "CLU-004": (Fact.SILENT,),
    "CLU-011": CLOSED,
    "CLU-022": (Fact.NO_QUORUM,),
    "CLU-026": NO_SERVICE,
    "CLU-034": (Fact.PORT_TAKEN,),
    "CLU-035": (Fact.OPTION,),
    "CLU-036": (Fact.TLS_FILE,),
    "CLU-037": (Fact.NO_START, Fact.KILLED),
    "CLU-038": (Fact.NO_START,),
    "CLU-039": NO_LEADER,
    "CLU-070": (Fact.OPTION, Fact.TLS_FILE, Fact.EMPTY),
    "CLU-071": (Fact.NO_RESTART,),
    "CLU-081": (Fact.NO_RESTART,),
    "CLU-085": (Fact.PEER_PORT,),
    "CONS-015": (Fact.CLIENT_PORT,),
    "CONS-016": (Fact.UNHEALTHY,),
    "CONS-019": (Fact.TLS_FILE,),
    "DATA-001": (Fact.LOST_DATA,),
    "DATA-016": (Fact.DAMAGED,),
    "DATA-020": (Fact.DENIED,),
    "DATA-022": (Fact.UNKEPT,),
    "DATA-023": (Fact.UNKEPT,),
    "DATA-030": (Fact.EMPTY,),
    "DATA-031": (Fact.EMPTY,),
    "HOST-003": (Fact.NO_START,),
    "HOST-011": (Fact.UNIT,),
    "LINT-002": (Fact.OPTION,),
    "LINT-006": (Fact.NO_RESTART, Fact.UNKEPT),
    "TLS-009": (Fact.TLS_FILE,),
}
# Only as a warning or a note
WARNINGS = {
    "AUTH-001": (Fact.PLAIN,),
    "AUTH-003": (Fact.PLAIN,),
    "CLU-005": (Fact.ALONE,),
    "CLU-016": (Fact.ALONE,),
    "CLU-018": OUT_OF_REACH,
    "CLU-029": OUT_OF_REACH,
    "CLU-072": (*CRASHED, *CLOSED, Fact.PEER_GONE),
    "CONS-003": (Fact.NO_GATEWAY,),
    "HOST-004": (Fact.BY_HAND,),
}
# The lab measures neither its own load nor the age of a release. As errors, these are false.
BY_THE_LOAD = ("CLU-012", "CLU-013", "CLU-019", "DISK-002")
UNJUDGED_WARNINGS = (*BY_THE_LOAD, "VER-001", "VER-005")
# They say that `doctor` could not look. A refusal in place of findings has no code.
ADMISSIONS = ("", "CLU-022", "CLU-039", "TOOL-007")

PHRASES = {
    r"firewall (blocks|closes|drops)": CLOSED,
    r"member is down|etcd does not run|it was stopped|no etcd (runs|was found)": NO_PROCESS,
    r"member does not start|crash-looping": (Fact.NO_START,),
    r"member crashed|killed by a signal": CRASHED,
    r"(binary|environment file) \S+ is (missing|empty)": (Fact.UNIT,),
    r"\.(crt|key|pem) is (missing|empty)": (Fact.TLS_FILE,),
    r"is suspended|is paused|member hangs": (Fact.SUSPENDED,),
    r"has no quorum": NO_LEADER,
    r"has no leader|leaderless": (*NO_LEADER, Fact.KILLED),
    r"lost its data|has no data|WAL was deleted": (Fact.LOST_DATA, Fact.EMPTY),
    r"(database|WAL)\b.{0,60} is (damaged|cut off)": (Fact.DAMAGED,),
    r"permission denied|denied to its user": (Fact.DENIED,),
    r"port is in use": (Fact.PORT_TAKEN,),
    r"log shows that the name \S+ does not resolve": (Fact.PEER_GONE,),
    r"on no volume": (Fact.UNKEPT,),
    # No case has these.
    r"another CA|has expired|out of memory|memory limit|is not mounted|mounted read-only": (),
    r"never started|not been started yet|different clusters|no container on": (),
}
HEDGE = r"(?i)\b(if|may|might|perhaps|probably|either|whether|unless|would)\b|, or\b|hangs or is"

# What makes no a true answer to each question of health
DENIALS = {
    SERVICE: NO_SERVICE,
    CLIENTS: (Fact.CLIENT_PORT, Fact.UNHEALTHY, Fact.SILENT),
    DATA: (Fact.EMPTY, Fact.LOST_DATA, Fact.DAMAGED),
    RESTART: (Fact.NO_RESTART, Fact.UNKEPT, Fact.NO_START, Fact.BY_HAND),
}
