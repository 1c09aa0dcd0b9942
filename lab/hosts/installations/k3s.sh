#!/bin/bash
# Imitates how k3s and RKE2 treat their etcd. The comments name the files of k3s that do the same.
# It has no Kubernetes, and a server joins through etcd's own API.
set -eu
PATH=/opt/embedded:$PATH program=${0##*/}
setting() { sed -n "s/^$1: //p" "/etc/rancher/$program/config.yaml"; }
say() { echo "time=\"$(date -u +%FT%TZ)\" level=$1 msg=\"$2\"" >&2; }
fatal() { say fatal "$1" && exit 1; }
top=$(setting data-dir) address=$(setting node-ip) server=$(setting server)
top=${top:-/var/lib/rancher/$program}/server
db=$top/db tls=$top/tls/etcd peer=https://$address:2380
ctl() {
    etcdctl --endpoints "${at:-https://127.0.0.1}:2379" --cacert "$tls/server-ca.crt" \
        --cert "$tls/client.crt" --key "$tls/client.key" "$@"
}
new_name() { printf '%s-%04x%04x' "$HOSTNAME" $RANDOM $RANDOM; }
# pkg/cluster/encrypt.go
bootstrap_key() { echo "/bootstrap/$(sha256sum <"$top/token" | head -c 12)"; }

# pkg/cli/server/server.go, pkg/cluster/managed.go, and Reset and Restore in pkg/etcd/etcd.go
reset() {
    [ -z "$server" ] || fatal "cannot perform cluster-reset while server URL is set"
    [ -z "$(ss -Hltn sport = 2380)" ] || fatal "bind: address already in use"
    name=$(new_name) file=$(sed -n 's/.*--cluster-reset-restore-path \([^ ]*\).*/\1/p' <<<"$*")
    [ -n "$file" ] || fatal "only a reset that restores is imitated"
    [[ $(setting etcd-s3) != true || $* == *--etcd-s3=false* ]] || fatal "no such snapshot in S3"
    [ -s "$top/token" ] || fatal "$top/token does not exist"
    mv "$db/etcd" "$db/etcd-old-$(date +%s)"
    etcdutl snapshot restore "$file" --data-dir "$db/etcd" --name "$name" \
        --initial-cluster "$name=$peer" --initial-advertise-peer-urls "$peer"
    grep -qF "$(bootstrap_key)" "$file" || fatal "bootstrap data is encrypted with different token"
    echo "$name" >"$db/etcd/name" && touch "$db/reset-flag"
}

# Test in pkg/etcd/etcd.go. The arguments run etcdctl.
make_room() { [[ $("$@" alarm list) != *NOSPACE* ]] || { "$@" defrag && "$@" alarm disarm; } || true; }

# pkg/cluster/bootstrap.go: a start first opens a copy of the data, with `etcd-arg`. NOSPACE keeps
# it there, unless the quota has room. Recent releases open the database before etcd does.
open_copy() {
    [ -f "$db/etcd/member/snap/db" ] || fatal "member/snap/db: no such file or directory"
    rm -rf "$db/etcd-tmp" && cp -a "$db/etcd/." "$db/etcd-tmp"
    local url=http://127.0.0.1:2399 argument=$(setting etcd-arg)
    etcd --data-dir "$db/etcd-tmp" --force-new-cluster --listen-client-urls $url ${argument:+"--$argument"} \
        --advertise-client-urls $url --listen-peer-urls http://127.0.0.1:2400 --log-level panic &
    if [[ $(etcdctl --endpoints $url alarm list) == *NOSPACE* ]]; then
        make_room etcdctl --endpoints $url
        etcdctl --endpoints $url put probe 1 >/dev/null || true
    fi
    while etcdctl --endpoints $url alarm list | grep -q NOSPACE; do
        say info "Failed to test temporary data store connection: alarm:NOSPACE" && sleep 30
    done
    kill -KILL $! && rm -rf "$db/etcd-tmp"
}

# join in pkg/etcd/etcd.go. Prints the options of the first start.
join() {
    local at=${server%:*}
    ! ctl member list | grep -q ", $HOSTNAME-" || fatal "duplicate node name found"
    added=$(ctl member add "$name" --learner --peer-urls "$peer") || fatal "etcd cluster join failed"
    sed -n 's/^ETCD_INITIAL_CLUSTER=/initial-cluster: /p' <<<"$added"
    echo "initial-cluster-state: existing"
}

security() {
    printf '%s\n' "$1-transport-security:" "  cert-file: $tls/$2.crt" "  key-file: $tls/$2.key" \
        "  client-cert-auth: true" "  trusted-ca-file: $tls/$3.crt"
}

# Start and Register in pkg/etcd/etcd.go: without a WAL and a server, it begins a new cluster.
configure() {
    [ ! -e "$db/etcd/tombstone" ] || mv "$db/etcd" "$db/etcd-backup-$(date +%s)"
    mkdir -p "$db/etcd" "$db/snapshots" && chmod 700 "$db/etcd" && rm -f "$db/reset-flag"
    [ -s "$db/etcd/name" ] || new_name >"$db/etcd/name"
    name=$(cat "$db/etcd/name") && setting token >"$top/token"
    if [ -d "$db/etcd/member/wal" ]; then
        first= && open_copy
    elif [ -n "$server" ]; then
        first=$(join)
    else
        first="initial-cluster: $name=$peer"
    fi
    cat >"$db/etcd/config" <<END
name: $name
data-dir: $db/etcd
advertise-client-urls: https://$address:2379
listen-client-http-urls: https://127.0.0.1:2382
listen-client-urls: https://127.0.0.1:2379,https://$address:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,$peer
experimental-initial-corrupt-check: true
snapshot-count: 10000
${first:+initial-advertise-peer-urls: $peer}
$first
$(setting etcd-arg | sed 's/=/: /')
$(security client server-client server-ca)
$(security peer peer-server-client peer-ca)
END
}

serve() {
    configure
    if [ "$program" = rke2 ]; then
        logs=/var/log/pods/kube-system_etcd-${HOSTNAME}_1/etcd && mkdir -p "$logs"
        systemctl is-active -q etcd-pod || systemd-run --collect --unit etcd-pod \
            -p "StandardError=append:$logs/0.log" /opt/embedded/etcd --config-file="$db/etcd/config"
    else
        etcd --config-file="$db/etcd/config" &
    fi
    for _ in $(seq 20); do
        [[ $first == *existing* ]] || break
        at=${server%:*} ctl member promote "$(at=${server%:*} id_of "$HOSTNAME")" 2>/dev/null && break
        sleep 1
    done
    ctl --dial-timeout 20s --command-timeout 20s get health 2>/dev/null || fatal "leaderelection lost"
    # Test in pkg/etcd/etcd.go: the name and the peer URL must match the member list.
    until ctl member list | grep -qF ", $name, $peer,"; do
        say info "this server is a not a member of the etcd cluster" && sleep 5
    done
    make_room ctl
    [ -n "$(ctl get "$(bootstrap_key)")" ] || ctl put "$(bootstrap_key)" certificates
    say info "k3s is up and running"
    [ "$program" != rke2 ] || exec sleep infinity
    wait $! && touch "$db/etcd/tombstone" # etcd exits with 0 when it is removed
}

id_of() { ctl member list | sed -n "s/, started, $1-.*//p"; }

case "$*" in
"server --cluster-reset"*) reset "$@" ;;
server*) serve ;;
"etcd-snapshot save") ctl snapshot save "$db/snapshots/on-demand-$HOSTNAME-$(date +%s)" ;;
"kubectl delete node "*) for id in $(id_of "$4"); do ctl member remove "$id"; done ;; # member_controller.go
etcdctl*) ctl "${@:2}" ;;
*) fatal "not imitated: $*" ;;
esac
