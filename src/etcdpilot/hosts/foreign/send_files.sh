mark=$1 pattern=$2
shift 2
begin() { printf '%s%s\0' "$mark" "$1"; }
send() {
    case $1 in
    */proc/[0-9]*@PROCESS@) send_process "${1%/*}" 2>/dev/null ;;
    */) [ -d "$1" ] || return 0
        begin "$1"
        for each in "$1"* "$1".[!.]*; do [ -e "$each" ] && printf '%s\0' "${each##*/}"; done ;;
    *) [ -f "$1" ] || return 0
        begin "$1"
        size=@LARGEST@
        [ ! -x "$1" ] || case $(head -c 4 -- "$1") in [![:print:]]ELF) size=4 ;; esac
        head -c $size -- "$1" || head -c 1 /dev/null || begin @BROKEN@ ;;
    esac
}
send_process() {
    begin "$1@PROCESS@"
    begin "$1/cmdline@ENCODED@" && base64 "$1/cmdline"
    begin "$1/environ@ENCODED@" && grep -azE '@VARIABLES@' "$1/environ" | base64
    find "$1/exe" "$1/cwd" "$1/fd" -maxdepth 1 -lname '/*' -printf "$mark%p@LINK@\\0%l"
    begin "$1/status"
    while read -r line; do case $line in Uid:*) echo "$line" && break ;; esac; done <"$1/status"
    begin "$1/cgroup"
    while read -r line; do
        printf '%s\n' "$line"
        case $line in *.service) service=${line##*/} ;; esac
    done <"$1/cgroup"
    services="$services $service" ancestor=$1
    for _ in @A_WORD_FOR_EACH_ANCESTOR@; do
        read -r line <"$ancestor/stat" || break
        begin "$ancestor/stat" && printf %s "$line"
        line=${line##*) ? }
        ancestor=${1%/*}/${line%% *}
    done
}
service='' services='' sent=''
for path; do send "$path"; done
[ -n "$pattern" ] || exit 0
# shellcheck disable=SC2013 # these paths have no spaces
for path in $(grep -lsxE '@PROCESS_NAMES@' /proc/[0-9]*/comm); do
    path=${path%/*}
    if [ "$path/root" -ef / ]; then send "$path@PROCESS@"; else begin "$path@CONTAINED@"; fi
done
set -- @OTHER_UNITS@
[ @LAST_UNITS@ -ef @NEXT_TO_LAST_UNITS@ ] || set -- "$@" @LAST_UNITS@
for folder; do
    [ -d "$folder" ] || continue
    grep -lsE -- "$pattern" "$folder"/*.service "$folder"/*.service.d/*.conf
    # shellcheck disable=SC2086 # a list of units
    printf '%s\n' "$folder"/*etcd*.service "$folder"/*.wants/*etcd*@*.service $services
done |
    while IFS= read -r path; do
        case $path in *.conf) path=${path%.d/*} ;; esac
        case $sent in *"/${path##*/}/"*) continue ;; esac
        sent=$sent/${path##*/}/
        for folder; do
            unit=$folder/${path##*/}
            [ -c "$unit" ] && begin "$unit"
            [ -L "$unit" ] && begin "$unit@LINK@" && readlink -n -- "$unit"
            for file in "$unit" "$unit".d/*.conf; do send "$file"; done
        done
    done
exit 0
