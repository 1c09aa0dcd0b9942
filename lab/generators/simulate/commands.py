"""Every command of etcdpilot: drawn, only looking, or left out for a reason."""

# How often each is drawn. `actions.py` gives them their arguments.
CHANGING = {
    "apply": 3,
    "up": 2,
    "down": 2,
    "restart": 3,
    "upgrade": 4,
    "member add": 5,
    "member remove": 4,
    "member replace": 5,
    "member update": 1,
    "member promote": 1,
    "member move-leader": 1,
    "migrate": 2,
    "defrag": 1,
    "backup save": 2,
    "backup collect": 1,
    "backup prune": 0.3,
    "backup schedule": 1,
    "restore": 3,
    "recover quorum": 3,
    "recover data": 2,
    "recover nospace": 1,
    "recover password": 1,
    "pki renew": 1,
    "pki rotate-ca": 3,
    "pki rescue": 2,
    "pki client": 0.5,
    "pki request": 1,
    "pki import": 1,
    "upkeep run": 3,
    "state export": 0.5,
    "state import": 1,
    "state take-over": 1,
    "destroy": 1,
}
OF_EXTERNAL_CLUSTERS = (
    *(name for name in CHANGING if name.startswith("member")),
    *("defrag", "recover nospace", "backup save"),
)
# `without_file.py` draws these, for members of somebody else's units.
REBUILD, FROM_BACKUP, BOTH_LOOKS = "repair --rebuild", "repair --backup", "status and doctor"
WITHOUT_FILE = {
    "repair": 10,
    REBUILD: 8,
    FROM_BACKUP: 2,
    "member add": 1,
    "member remove": 1,
    "member replace": 1,
    "member promote": 0.3,
    "member move-leader": 0.5,
    "defrag": 0.5,
    "recover nospace": 0.5,
    "backup save": 1,
}
MAINTAINING = ("member stop", "member start")  # see `with_maintenance` in drawing.py
REVOKING = ("pki revoke",)  # see `with_revocation` in unsettling.py
# `sharing.py` draws them.
WHEN_SHARED = ("state share", "state revert", "state remove")
# These announce that they stop the cluster.
STOPPING = ("down", "destroy", "restore", "recover quorum", "recover data", "pki rescue")

# They write nothing, neither on hosts nor in the user's directory.
LOOKING = (
    *("status", "plan", "doctor", "journal", "env", "member list", "pki status"),
    *("backup list", "upkeep status"),
)
LOOKING_WHEN_SHARED = ("state history",)

REPAIRING = ("repair", "undo")  # see repairs.py and regrets.py
PROTECTING = ("backup stream",)  # see protecting.py
BEFORE_THE_FIRST_ACTION = ("adopt", "state new-key")
LEFT_OUT = {
    "it changes no cluster and no state directory": (
        *("init", "explain", "schema", "completion", "version", "lint", "top", "monitor", "dns"),
        "logs",
        *("backup show", "backup diff", "backup verify", "confd", "discovery"),
        *("pki bundle", "pki check", "pki gencert", "pki info", "pki print-defaults", "pki sign"),
    ),
    "it changes only which certificates of clients are watched": ("pki delivered", "pki forget"),
    "it changes only signatures in the stores": ("backup sign",),
    "it changes only which warnings are reported": ("upkeep accept",),
    "it reads and writes keys like any client": ("kv", "ctl", "check perf"),
    "it runs programs on this machine or measures real hosts": (
        *("backup drill", "upkeep install", "check hosts"),
    ),
    "it needs a real API server, and carries out the plans of drawn commands": ("operator",),
    "it serves a browser, and carries out the plans of drawn commands": ("dashboard",),
}
