"""Quotes all values that are passed to a shell, and builds command lines."""

# su, sudo and sshd set different paths. Flatcar has kubeadm in /opt/bin, and snaps have Docker in
# /snap/bin. These count only if no other user, such as that of etcd, can put programs there.
PREAMBLE = (
    "export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; "
    "for _top in /opt /snap; do if [ -d $_top/bin ]; then "
    "case $(stat -L -c %u%A $_top $_top/bin 2>/dev/null) in "
    "0d????-??-??0d????-??-?) PATH=$PATH:$_top/bin ;; esac; fi; done; "
)


def quote(word: str) -> str:
    """One word for sh. ValueError if it contains a NUL."""
    if "\0" in word:
        raise ValueError(f"{word!r} contains a NUL, which is not possible in an argument")
    return "'" + word.replace("'", "'\\''") + "'"


def command(script: str, *arguments: str, through: str = "") -> str:
    """A command line that runs `script` with `arguments` as $1, $2, …, whatever they contain.

    `through` is a script that runs first, and ends with `exec /bin/sh -c "$@"`.
    """
    words = [PREAMBLE + script, "etcdpilot", *arguments]
    if through:
        words = [through, "etcdpilot", *words]
    return " ".join(("exec /bin/sh -c", *(quote(word) for word in words)))


def line(text: str) -> str:
    """The command in one line, for a shell in which `$n` is a newline. All newlines are in
    quotes."""
    return text.replace("\n", "'\"$n\"'")
