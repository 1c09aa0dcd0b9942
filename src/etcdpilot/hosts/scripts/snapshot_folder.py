"""The scripts that survey the directory in which a member's timer saves snapshots."""

# $1 the directory, $2 the member. For each complete snapshot it prints the size, the line with its
# SHA-256, and what etcd said about it. Fails if it may not look, because that proves nothing.
SURVEY = r"""
set -eu
small() { [ ! -f "$1" ] || [ -L "$1" ] || head -c 4096 -- "$1" | tr -d '\000'; }
for folder in "${1%/*}" "$1"; do
    [ ! -d "$folder" ] || [ -x "$folder" ] || { echo "$folder: Permission denied" >&2; exit 1; }
done
[ ! -d "$1" ] || [ -r "$1" ] || { echo "$1: Permission denied" >&2; exit 1; }
for file in "$1"/*Z.db; do
    [ -f "$file" ] && [ ! -L "$file" ] || continue
    size=$(stat -c %s -- "$file") || { [ ! -e "$file" ] || exit 1; continue; }
    sum=$(small "$file.sha256") about=$(small "$file.json")
    [ -f "$file.sha256" ] || continue
    printf 'path\0%s\0size\0%s\0sum\0%s\0about\0%s\0' "$file" "$size" "$sum" "$about"
done
printf 'last-run\0%s\0end\0yes\0' "$(small "$1/$2.last-run")"
"""

# Prints the SHA-256 of each of these files. The timer may have deleted one meanwhile.
DIGESTS = r"""
set -eu
for file in "$@"; do
    sum=$(nice sha256sum <"$file") || { [ ! -e "$file" ] || exit 1; continue; }
    printf '%s\0%s\0' "$file" "${sum%% *}"
done
"""
