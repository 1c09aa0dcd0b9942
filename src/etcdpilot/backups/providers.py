"""What differs between the object stores of Amazon, Google and Microsoft: their settings, and where
their credentials come from. The cluster file wins over the environment."""

import configparser
import json
import re
from collections.abc import Callable, Mapping
from copy import replace
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from etcdpilot.files.misplaced_secrets import require_paths_in
from etcdpilot.model.addresses import is_address
from etcdpilot.model.errors import SpecError

Environment = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class ObjectStoreOptions:
    """How to reach a bucket. For empty fields, the provider's usual variables are used."""

    endpoint: str = ""  # empty: that of the provider
    region: str = ""
    access_key_id: str = ""
    secret_access_key: str = field(default="", repr=False)  # or the key of an Azure account
    session_token: str = field(default="", repr=False)  # or Azure's shared access signature
    ca_file: Path | None = None
    account: str = ""  # Azure's storage account
    service_account: str = field(default="", repr=False)  # Google's key, as JSON


class CredentialSource(Enum):
    KEYS = "keys"
    NAMED_ROLE = "named role"  # variables say where to get temporary keys, as in a pod
    MACHINE_ROLE = "role of the machine"  # nothing is set, so the metadata service is asked
    NONE = "none"


@dataclass(frozen=True, slots=True)
class StoreAccess:
    """`config` and `arguments` are for obstore. `lacking`: why there are no credentials."""

    config: dict[str, Any] = field(repr=False)
    endpoint: str
    source: CredentialSource
    lacking: str = ""
    ca_file: str = ""
    arguments: dict[str, Any] = field(default_factory=dict, repr=False)


class Provider(Struct, frozen=True):
    """`secrets` and `settings`: the variables that it reads, which a timer needs too."""

    scheme: str
    store_class: str  # in obstore.store
    bucket_word: str
    secrets: tuple[str, ...]
    settings: tuple[str, ...]
    how_to_log_in: str
    access: Callable[[ObjectStoreOptions, Environment], StoreAccess]
    # Raises ValueError with what the file should be, never with its content.
    parse_credentials: Callable[[str], ObjectStoreOptions]


# These become parts of URLs. All others only have to fit into a header.
NAMES = ("region", "account_name", "bucket")


def checked_access(
    provider: Provider, bucket: str, options: ObjectStoreOptions, environment: Environment
) -> StoreAccess:
    """Return the settings for this bucket. Raise SpecError for one that cannot be sent.

    White space around a variable is dropped: a secret from `echo` or a file ends with a line break.
    """
    stripped = {name: value.strip() for name, value in environment.items()}
    access = provider.access(options, stripped)
    for key, value in (access.config | {"bucket": bucket}).items():
        forbidden = r"[^A-Za-z0-9_.:$-]" if key in NAMES else r"[\x00-\x1f\x7f]"
        if isinstance(value, str) and key != "service_account_key" and re.search(forbidden, value):
            variables = (
                x for x in provider.secrets + provider.settings if stripped.get(x) == value
            )
            name = next(variables, f"The {key.replace('_', ' ')} of the store")
            raise SpecError(
                f"{name} contains a line break, or another character that it cannot have.",
                remedy="Set it again, to the value alone.",
            )
    is_virtual = stripped.get(VIRTUAL_HOSTS, "").lower() in ("true", "1", "on", "yes", "y")
    if provider is AMAZON and is_virtual and access.endpoint:
        return replace(access, config=access.config | _virtual_host(access.endpoint, bucket))
    return access


def _virtual_host(endpoint: str, bucket: str) -> dict[str, Any]:
    """Put the bucket before the host name, as the AWS tools do. obstore expects it to be there."""
    try:
        parts = urlsplit(endpoint)
    except ValueError:  # connecting reports it
        return {}
    host = parts.hostname or ""
    if f"{host}.".startswith(f"{bucket}.") or bucket in parts.path.split("/"):
        return {}
    if host == "localhost" or is_address(host):  # they have no subdomains
        return {"virtual_hosted_style_request": False}
    return {"aws_endpoint_url_s3": endpoint.replace("://", f"://{bucket}.", 1)}


def _first_set(environment: Environment, *names: str) -> str:
    return next((environment[name] for name in names if environment.get(name)), "")


def _given(**config: Any) -> dict[str, Any]:
    return {name: value for name, value in config.items() if value}


KEY_ID, SECRET_KEY = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
VIRTUAL_HOSTS = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"


def _amazon_access(options: ObjectStoreOptions, environment: Environment) -> StoreAccess:
    token_files = ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    require_paths_in(environment, ("AWS_CA_BUNDLE", *token_files))
    if not options.access_key_id and environment.get(KEY_ID) and environment.get(SECRET_KEY):
        options = replace(
            options,
            access_key_id=environment[KEY_ID],
            secret_access_key=environment[SECRET_KEY],
            session_token=environment.get("AWS_SESSION_TOKEN", ""),
        )
    endpoint = options.endpoint or _first_set(
        environment, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"
    )
    config = _given(
        aws_endpoint_url_s3=endpoint,  # the one that obstore prefers to all others
        region=options.region or _first_set(environment, "AWS_REGION", "AWS_DEFAULT_REGION"),
        access_key_id=options.access_key_id,
        secret_access_key=options.secret_access_key,
        session_token=options.session_token,
        disable_bulk_delete=True,  # some stores lack DeleteObjects
        metadata_endpoint=environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT", "").rstrip("/"),
    )
    arguments = {}
    if options.access_key_id and not options.session_token and "AWS_SESSION_TOKEN" in environment:
        # obstore would send that token with these keys, to which it does not belong.
        keys = {
            "access_key_id": options.access_key_id,
            "secret_access_key": options.secret_access_key,
            "expires_at": None,
        }
        arguments["credential_provider"] = lambda: keys
    source, lacking = _amazon_source(options, environment)
    ca_file = environment.get("AWS_CA_BUNDLE", "")
    return StoreAccess(config, endpoint, source, lacking, ca_file, arguments)


def _amazon_source(
    options: ObjectStoreOptions, environment: Environment
) -> tuple[CredentialSource, str]:
    """In the order of obstore."""

    def are_set(*names: str) -> bool:
        return all(environment.get(name) for name in names)

    if options.access_key_id:
        return CredentialSource.KEYS, ""
    if KEY_ID in environment or SECRET_KEY in environment:
        missing = SECRET_KEY if are_set(KEY_ID) else KEY_ID
        return CredentialSource.NONE, f"{missing} is empty or not set."
    if (
        are_set("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")
        or are_set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        or are_set("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    ):
        return CredentialSource.NAMED_ROLE, ""
    if environment.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
        why = "No keys are set, and AWS_EC2_METADATA_DISABLED forbids the role of this machine."
        return CredentialSource.NONE, why
    return CredentialSource.MACHINE_ROLE, ""


def _amazon_credentials(text: str) -> ObjectStoreOptions:
    parser = configparser.ConfigParser(interpolation=None)
    try:
        parser.read_string("\n".join(line.strip() for line in text.splitlines()))
        section = parser["default"]
    except configparser.Error, KeyError:
        raise ValueError("It must begin with the line `[default]`.") from None
    key, secret = section.get("aws_access_key_id"), section.get("aws_secret_access_key")
    if not key or not secret:
        raise ValueError("Its section `default` needs aws_access_key_id and aws_secret_access_key.")
    token = section.get("aws_session_token", "")
    return ObjectStoreOptions("", section.get("region", ""), key, secret, token)


GOOGLE_KEYS = ("GOOGLE_SERVICE_ACCOUNT_KEY", "GOOGLE_BEARER_TOKEN")
GOOGLE_FILES = ("GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT")


def _google_access(options: ObjectStoreOptions, environment: Environment) -> StoreAccess:
    require_paths_in(environment, GOOGLE_FILES)
    endpoint = (options.endpoint or environment.get("GOOGLE_BASE_URL", "")).rstrip("/")
    config = _given(
        base_url=endpoint,
        service_account_key=options.service_account,
        bearer_token=environment.get("GOOGLE_BEARER_TOKEN"),
    )
    has_keys = options.service_account or _first_set(environment, *GOOGLE_KEYS, *GOOGLE_FILES)
    source = CredentialSource.KEYS if has_keys else CredentialSource.MACHINE_ROLE
    return StoreAccess(config, endpoint, source)


def _google_credentials(text: str) -> ObjectStoreOptions:
    try:
        key = json.loads(text)
    except ValueError, RecursionError:
        key = None
    if not isinstance(key, dict) or not {"private_key", "client_email"} <= key.keys():
        raise ValueError("It must be the key of a service account, in JSON.")
    return ObjectStoreOptions(service_account=json.dumps(key))


CONNECTION_STRING = "AZURE_STORAGE_CONNECTION_STRING"
AZURE_KEYS = ("AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_KEY")
AZURE_ACCOUNTS = ("AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT")
AZURE_OTHER_SECRETS = ("AZURE_STORAGE_SAS_TOKEN", "AZURE_CLIENT_SECRET")


def _azure_access(options: ObjectStoreOptions, environment: Environment) -> StoreAccess:
    require_paths_in(environment, ["AZURE_FEDERATED_TOKEN_FILE"])
    if not (options.secret_access_key or options.session_token):
        options = _with_azure_variables(options, environment)
    account = options.account or _first_set(environment, *AZURE_ACCOUNTS)
    if not account:
        raise SpecError(
            "The storage account of the Azure container is not named.",
            remedy=f"Set `account` beside `store` in the cluster file, or set {AZURE_ACCOUNTS[0]}.",
        )
    endpoint = options.endpoint or environment.get("AZURE_STORAGE_ENDPOINT", "")
    key, signature = options.secret_access_key, options.session_token
    config = _given(
        account_name=account,
        endpoint=endpoint,
        account_key=key,
        sas_key=signature or environment.get("AZURE_STORAGE_SAS_TOKEN"),
        client_secret=environment.get("AZURE_CLIENT_SECRET"),
        credential_type="access_key" if key else "sas_token" if signature else "",
    )
    source = CredentialSource.MACHINE_ROLE
    if key or signature or _first_set(environment, *AZURE_OTHER_SECRETS):
        source = CredentialSource.KEYS
    elif environment.get("AZURE_FEDERATED_TOKEN_FILE"):
        source = CredentialSource.NAMED_ROLE
    return StoreAccess(config, endpoint, source)


def _with_azure_variables(
    options: ObjectStoreOptions, environment: Environment
) -> ObjectStoreOptions:
    if not environment.get(CONNECTION_STRING):
        return replace(options, secret_access_key=_first_set(environment, *AZURE_KEYS))
    try:
        named = _azure_credentials(environment[CONNECTION_STRING])
    except ValueError as error:
        raise SpecError(f"{CONNECTION_STRING} cannot be used.", why=str(error)) from None
    return replace(named, **_given(endpoint=options.endpoint, account=options.account))


def _azure_credentials(text: str) -> ObjectStoreOptions:
    """A connection string, as Azure's portal shows it."""
    lines = (line for line in text.splitlines() if not line.lstrip().startswith("#"))
    pairs = (part.strip().partition("=") for part in ";".join(lines).split(";"))
    parts = {name.lower(): value for name, _, value in pairs}
    key, signature = parts.get("accountkey", ""), parts.get("sharedaccesssignature", "")
    if not key and not signature:
        raise ValueError(
            "It must be a connection string with AccountKey or SharedAccessSignature, such as "
            "`AccountName=…;AccountKey=…`."
        )
    endpoint = parts.get("blobendpoint", "")
    account = parts.get("accountname") or endpoint.partition("://")[2].partition(".")[0]
    if not endpoint and account and (suffix := parts.get("endpointsuffix")):
        endpoint = f"https://{account}.blob.{suffix}"
    return ObjectStoreOptions(endpoint, "", "", key, signature, account=account)


IN_A_FILE = "into a file with mode 0600, and set `credentials-file` in the cluster file to its path"

AMAZON = Provider(
    "s3",
    "S3Store",
    "bucket",
    (KEY_ID, SECRET_KEY, "AWS_SESSION_TOKEN"),
    (
        *("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT", "AWS_CA_BUNDLE"),
        *("AWS_REGION", "AWS_DEFAULT_REGION", VIRTUAL_HOSTS),
        *("AWS_CHECKSUM_ALGORITHM", "AWS_SERVER_SIDE_ENCRYPTION", "AWS_SSE_KMS_KEY_ID"),
        *("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"),
        *("AWS_STS_ENDPOINT", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
        *("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        *("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_EC2_METADATA_DISABLED"),
    ),
    f"Set {KEY_ID} and {SECRET_KEY}. Or write the keys {IN_A_FILE}.",
    _amazon_access,
    _amazon_credentials,
)
GOOGLE = Provider(
    "gs",
    "GCSStore",
    "bucket",
    GOOGLE_KEYS,
    (*GOOGLE_FILES, "GOOGLE_BASE_URL", "GCE_METADATA_HOST", "GCE_METADATA_IP"),
    f"Write the key of a service account {IN_A_FILE}. Or set {GOOGLE_FILES[0]} to that path. "
    "With workload identity federation, set GOOGLE_BEARER_TOKEN to an access token.",
    _google_access,
    _google_credentials,
)
AZURE = Provider(
    "az",
    "AzureStore",
    "container",
    (CONNECTION_STRING, *AZURE_KEYS, *AZURE_OTHER_SECRETS),
    (
        *(*AZURE_ACCOUNTS, "AZURE_STORAGE_ENDPOINT", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"),
        *("AZURE_AUTHORITY_HOST", "AZURE_FEDERATED_TOKEN_FILE", "AZURE_MSI_ENDPOINT"),
    ),
    f"Write the connection string of the account {IN_A_FILE}. Or set {CONNECTION_STRING}.",
    _azure_access,
    _azure_credentials,
)
PROVIDERS = {each.scheme: each for each in (AMAZON, GOOGLE, AZURE)}


def provider_of(url: str) -> Provider | None:
    """None for a directory."""
    scheme, separator, _ = url.partition("://")
    return PROVIDERS.get(scheme) if separator else None
