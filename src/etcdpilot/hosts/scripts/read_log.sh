say() { printf '%s\0' "$@"; }
unit=$4 file=$5 pods=$6 engine=$7 container=$8
shift 8
export LC_ALL=C
[ "$(echo a | grep a | cut -c 1 | tail -n 1 | tr a b)" = b ] ||
    { echo 'one of grep, cut, tail and tr fails' >&2; exit 1; }

of_file() {
    [ -f "$1" ] && [ -r "$1" ] || return 0
    say written "$(stat -L -c %.6Y -- "$1")" log "$(tail -c 1048576 -- "$1" | tr -d '\0')"
}
if [ -n "$pods" ]; then
    # The previous container has its own file, and the previous pod its own directory.
    # shellcheck disable=SC2086 # a pattern
    (IFS='' && ls -1dtr -- $pods/*.log) 2>/dev/null | tail -n 3 | while IFS= read -r each; do of_file "$each"; done
elif [ -n "$engine" ] && [ -z "$unit" ] && lines=$(engine_log "$engine" --tail 4000 "$container" 2>/dev/null); then
    fields='{{.State.ExitCode}} {{.RestartCount}} {{.State.OOMKilled}} {{.State.Error}}'
    say exit "$("$engine" inspect -f "$fields" "$container")"
    say written "$(date +%s.%N -d "$(printf %s "$lines" | tail -n 1 | cut -d ' ' -f 1)")"
    say log "$(printf %s "$lines" | cut -d ' ' -f 2- | tail -c 1048576)"
elif [ -n "$file" ]; then
    of_file "$file"
fi
if [ -n "$unit" ]; then
    journal() { journalctl -q --no-pager -a -u "$unit" -n 4000 -o json "$@" 2>/dev/null; }
    fields=MESSAGE,PRIORITY,PACKAGE,INVOCATION_ID,_SYSTEMD_INVOCATION_ID # selecting needs systemd 236
    say journal "$({ journal --output-fields=$fields || journal; } | tail -c 3145728)"
fi

manager_log() { say manager-log "$(journalctl -q --no-pager -a -n 600 -o json "$@" 2>/dev/null | tail -c 1048576)"; }
for each; do
    case $each in
    manager=*) manager_log -u "${each#*=}" ;;
    supervised=*) manager_log -u supervisor -u supervisord ;;
    esac
done
say end yes
