manifest_of() {
    for place in "$manifests/$1.yaml" "/etc/kubernetes/$1.yaml" "/etc/kubernetes/$1.yaml.bak" "/root/$1.yaml" \
        "$manifests"?*/"$1.yaml" "$manifests/.$1.yaml"; do
        [ ! -f "$place" ] || { printf %s "$place"; return; }
    done
}
copies_of() {
    for pod; do
        sign="^ *- +[\"']?(/\S*/)?${pod}[\"']?\s*\$|\"?command\"?: *\[ *\"?(/\S*/)?${pod}[]\",]|^\s*\"$pod\","
        if [ "$pod" = etcd ]; then
            port=$(sed -nE 's/^[^#]*listen-peer-urls=[^" ]*:([0-9]+).*/\1/p' "$(manifest_of etcd)" 2>/dev/null | tail -n 1)
            sign="^[^#]*listen-peer-urls=[^\" ]*:${port:-2380}\b"
        fi
        for copy in "$manifests"/*; do
            [ "$copy" = "$manifests/$pod.yaml" ] || [ ! -f "$copy" ] ||
                grep -lE -- "$sign|^  name: *[\"']?${pod}[\"']?\s*\$" "$copy"
        done
    done
    return 0
}
refuse_copies() {
    copies=$(copies_of "$@" | tr '\n' ' ')
    [ -n "$copies" ] || return 0
    echo "the kubelet would start the pod again from ${copies% }." \
        'Keep one manifest of each pod there, under its usual name, and run this again' >&2
    exit 1
}
park() {
    [ ! -f "$manifests/$1.yaml" ] || mv -T --backup=numbered -- "$manifests/$1.yaml" "/etc/kubernetes/$1.yaml"
}
unpark() {
    place=$(manifest_of "$1")
    [ -z "$place" ] || [ "$place" = "$manifests/$1.yaml" ] ||
        { mkdir -p -- "$manifests" && mv -T -- "$place" "$manifests/$1.yaml"; }
}
processes_of() {
    for short in $(printf '%.15s\n' "$@"); do
        for process in /proc/[0-9]*; do
            { read -r name <"$process/comm"; } 2>/dev/null && [ "$name" = "$short" ] &&
                is_of_node "${process#/proc/}" && echo "${process#/proc/}"
        done
    done
    return 0
}
# $1 tenths of a second until they are killed; then the processes.
end() {
    grace=$1 turns=0
    shift
    [ "$#" = 0 ] || kill -- "$@" 2>/dev/null
    for pid; do
        ! grep -qs '^State:.T' "/proc/$pid/status" || kill -s KILL -- "$pid"
        while [ -e "/proc/$pid/ns/net" ]; do
            [ "$turns" -lt "$grace" ] || kill -s KILL -- "$pid" 2>/dev/null
            [ "$turns" -lt 900 ] || { echo "process $pid does not end" >&2; return 1; }
            sleep 0.1
            turns=$((turns + 1))
        done
    done
}
