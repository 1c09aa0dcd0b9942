"""The kinds of files that users give to etcdpilot, and their limits. docs/reference/input-limits.md
is generated from this table."""

from msgspec import Struct

KIB, MIB, GIB = 2**10, 2**20, 2**30


class InputKind(Struct, frozen=True):
    """`largest`: in bytes. `deepest`: levels of nesting, or 0 for a format without any.
    `trusted_as`: if other users must not be able to change the file, its name in the refusal.
    `hides_path`: a path without a file is not shown, because it may be the content itself."""

    noun: str
    largest: int
    given_as: str
    deepest: int = 0
    trusted_as: str = ""
    hides_path: bool = False

    @property
    def largest_text(self) -> str:
        if self.largest >= GIB:
            return f"{self.largest // GIB} GiB"
        return f"{self.largest // MIB} MiB" if self.largest >= MIB else f"{self.largest // KIB} KiB"

    @property
    def too_deep(self) -> str:
        return f"It is nested more than {self.deepest} levels deep."


CLUSTER_FILE = InputKind("a cluster file", MIB, "`-f`", 20, "The cluster file")
SAVED_PLAN = InputKind("a saved plan", 16 * MIB, "`apply PLAN`", 100, "The plan")
PEM_FILE = InputKind(
    "a file of certificates or a key", 4 * MIB, "`--cacert`, `--cert`, `--key`, `tls.given`, `pki`"
)
SECRET = InputKind(
    "a password or passphrase",
    64 * KIB,
    "`password-file`, `sudo-password-file`, `--passphrase-file`, "
    "`$ETCDPILOT_CA_PASSPHRASE_FILE`, `state take-over --decrypt-with`",
    hides_path=True,
)
HEARTBEAT = InputKind("the heartbeat URL", 64 * KIB, "`upkeep.heartbeat-file`", hides_path=True)
DECRYPTION_KEY = InputKind("a key file of age or SSH", 64 * KIB, "`--decrypt-with`")
CREDENTIALS = InputKind("a credentials file", MIB, "`backup.credentials-file`")
KUBECONFIG = InputKind("a kubeconfig", 4 * MIB, "`--kubeconfig`, `$KUBECONFIG`")
BACKUP_MANIFEST = InputKind("the manifest of a backup", 4 * MIB, "beside a snapshot", 100)
STATE_EXPORT = InputKind("an exported state directory", 64 * MIB, "`state import`")
CONSUMER_TEMPLATE = InputKind(
    "the template of a consumer", MIB, "`consumers[].template`", trusted_as="The template"
)
KEY_VALUE = InputKind("the value of a key", 32 * MIB, "standard input of `kv put`")
EXPORT_LINE = InputKind(
    "a line of a key export", 128 * MIB, "`kv import`, `kv diff`, `upgrade --v2-export`"
)
REPLACED_KEYS = InputKind("a file of replaced keys", GIB, "`kv undo --backup`")
FLANNEL_PREFIX = "/k8s/network"  # where `kv flannel` writes, and what `env --for flannel` prints
FLANNEL_NETWORK = InputKind("flannel's network configuration", MIB, "`kv flannel`", 100)
CFSSL_JSON = InputKind("a JSON file for cfssl", MIB, "`pki gencert`, `pki sign`", 100)
CONFD_TOML = InputKind("a TOML file of confd", 256 * KIB, "`confd.toml`, `conf.d/`", 100)
CONFD_TEMPLATE = InputKind("a template of confd", 4 * MIB, "`templates/`")
LINTED_FILE = InputKind("a file to check", 10 * MIB, "`lint`", 100)
LOG_FILE = InputKind("a log, after decompression", GIB, "`explain`")

INPUT_KINDS = tuple(each for each in globals().values() if isinstance(each, InputKind))
