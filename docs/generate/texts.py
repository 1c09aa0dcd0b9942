"""Texts of the reference that the program itself does not have. Tests compare them with the
source."""

VARIABLES = {
    "ETCDPILOT_FILE": "The cluster file, as `-f FILE`.",
    "ETCDPILOT_STATE": "The state directory, as `--state DIR`. Without it: `.etcdpilot/NAME` beside the "
    "cluster file.",
    "ETCDPILOT_OUTPUT": "`human` or `json`, as `-o`.",
    "ETCDPILOT_ETCD": "Path of the etcd binary for new clusters on this machine, like `etcdpilot up --etcd-dir`.",
    "ETCDPILOT_ARCHIVE": "Address or path of the archive from which etcdpilot gets etcd, instead of etcd's official "
    "one. `{version}` and `{arch}` are filled in. The archive's SHA-256 may follow as `#sha256=…`.",
    "ETCDPILOT_BACKUPS": "Where backups are, as `--store` of `etcdpilot backup`.",
    "ETCDPILOT_PASSWORD": "The password of the etcd user in `--user NAME`.",
    "ETCDPILOT_V2_USER": "`NAME:PASSWORD` for the v2 API, if it has authentication. Backups, exports and upgrades need it.",
    "ETCDPILOT_PASSPHRASE": "The passphrase for encrypted copies of the state directory (`etcdpilot state`).",
    "ETCDPILOT_CA_PASSPHRASE": "The passphrase of the CA keys, if they are encrypted.",
    "ETCDPILOT_CA_PASSPHRASE_FILE": "A file that holds the passphrase of the CA keys.",
    "ETCDPILOT_SSH_PASSPHRASE": "The passphrase of the SSH key, if no agent holds it.",
    "ETCDPILOT_SUDO_PASSWORD": "The password for `sudo` on the hosts. Timers ignore it.",
    "ETCDPILOT_SUDO_PASSWORD_FILE": "A file with mode 0600 that holds the password for `sudo` on the hosts.",
    "ETCDPILOT_WATCH_AFTER_CHANGE": "The default of `etcd.watch-after-change`, such as `0s` in tests.",
    "ETCDPILOT_PROBE_SCALE": "A factor from 1 to 10 for the time that a member gets to answer a probe, such as "
    "0.7 s in `status`. Raise it if a slow link or a busy machine makes members seem `unreachable`.",
    "ETCDPILOT_SAFE_DIRECTORIES": "Directories in which files of other users are accepted, separated by "
    "colons. See [Security](../secure/security.md).",
    "ETCDPILOT_CLUSTER": (
        "The cluster's name. etcdpilot sets this variable for your command in "
        "[`upkeep.notify.command`](../operate/upkeep.md#get-messages)."
    ),
    "ETCDPILOT_EVENT": (
        "The kind of message: `problem`, `proposal` (a change waits for your consent), `test` or `recovery` (a problem is "
        "gone). etcdpilot sets this variable for your command in `upkeep.notify.command`."
    ),
    "ETCDPILOT_TEXT": "The whole message as text. etcdpilot sets this variable for your command in `upkeep.notify.command`.",
    "ETCDPILOT_MESSENGER": "Set in the timer's unit: the socket that starts `upkeep.notify.command` outside the sandbox.",
    "ETCDPILOT_MESSENGER_CHECKSUM": "Set in the timer's unit: a checksum of the command behind that socket.",
    "ETCDPILOT_NOTIFY": "Set for the service behind that socket: the command itself.",
    "ETCDPILOT_MESSAGE": "What has happened. etcdpilot sets this variable for your command in `upkeep.notify.command`.",
    "GOOGLE_APPLICATION_CREDENTIALS": "Key of a service account, for backups in `gs://`.",
    "AZURE_STORAGE_CONNECTION_STRING": "Account and key for backups in `az://`. `AZURE_STORAGE_ACCOUNT` with "
    "`AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN` works too, and so do the variables of a service principal or a "
    "workload identity.",
    "ETCDPILOT_ACTOR": "Whom the journal of a shared state names, in place of `USER@HOST`. For jobs of CI.",
    "ETCDPILOT_DECRYPT_WITH": "Key files for a shared state and for encrypted backups, separated by colons.",
    "AWS_ACCESS_KEY_ID": "Credentials for backups in an object store, with `AWS_SECRET_ACCESS_KEY` and "
    "`AWS_SESSION_TOKEN`. `backup.credentials-file` overrides them.",
    "AWS_SECRET_ACCESS_KEY": "See `AWS_ACCESS_KEY_ID`.",
    "AWS_SESSION_TOKEN": "See `AWS_ACCESS_KEY_ID`.",
    "AWS_ENDPOINT_URL": "Address of the S3 store. `backup.endpoint` overrides it.",
    **dict.fromkeys(("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT"), "See `AWS_ENDPOINT_URL`."),
    "AWS_REGION": "Region of the bucket. `backup.region` overrides it.",
    "AWS_DEFAULT_REGION": "See `AWS_REGION`.",
    "AWS_CA_BUNDLE": "CA certificate of the S3 store. `backup.ca-file` overrides it.",
    "AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "`true`: the name of the bucket is part of the host name. It is put before "
    "that of an endpoint, unless it is there already. With an IP address or `localhost`, it stays in the path.",
    "AWS_CHECKSUM_ALGORITHM": "`SHA256`: always send checksums. By default, only a bucket that demands them gets them.",
    "AWS_SERVER_SIDE_ENCRYPTION": "Such as `aws:kms`, for buckets whose policy demands it.",
    "AWS_SSE_KMS_KEY_ID": "See `AWS_SERVER_SIDE_ENCRYPTION`.",
    "AWS_WEB_IDENTITY_TOKEN_FILE": "Token with which a pod takes the role `AWS_ROLE_ARN`, instead of keys.",
    **dict.fromkeys(
        ("AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME", "AWS_STS_ENDPOINT"),
        "See `AWS_WEB_IDENTITY_TOKEN_FILE`.",
    ),
    **dict.fromkeys(
        (
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ),
        "The role of a container, instead of keys. ECS or EKS sets it.",
    ),
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": "Where to ask for the role of this machine, if there are no keys.",
    "AWS_EC2_METADATA_DISABLED": "`true`: never ask for the role of this machine.",
    "NO_COLOR": "Any value switches colours off.",
    "SSL_CERT_FILE": "Trusted CAs for a discovery service, instead of the system's.",
    "XDG_CACHE_HOME": "Its subdirectory `etcdpilot` holds downloaded etcd releases. Default: `~/.cache`.",
    "XDG_STATE_HOME": (
        "In its subdirectory `etcdpilot`, etcdpilot records data about clusters that have no cluster file. Default: "
        "`~/.local/state`."
    ),
}

EXIT_CODES = {
    0: "Done, or healthy.",
    1: "`status`, `doctor` and other commands that check something: a check failed. A change: its steps are done, "
    "but the cluster is not healthy yet, for example because a member was down before. "
    "`recover data PATH`: the snapshot is written, but may lack something.",
    2: "The cluster file or the command line is wrong. Nothing was changed. `lint`: it lacks a file that it needs.",
    3: "Refused: the change would break a [promise](promises.md), somebody declined it, or another "
    "command is changing the cluster. `repair`: [a question](../recover/outage.md#questions-that-only-you-can-answer) "
    "needs your answer.",
    4: "The cluster changed after the plan was made, or the command lost its lock on the cluster. Run the command "
    "again. If you saved the plan, save a new one first.",
    5: "A host or a store failed, or cannot be reached. Run the command again when it is back.",
    6: "etcd answered with an error, or not at all. Or a member that should work after a change does not.",
    70: "A bug in etcdpilot. The message names a file with details.",
    124: "`--timeout` has expired. Run the command again to continue.",
    130: "Stopped with Ctrl-C. Run the command again to continue.",
    141: "The program that read the output ended first, as `head` does.",
}
