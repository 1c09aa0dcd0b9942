#!/bin/bash
# Imitates how k0s 1.34 treats its etcd. The comments name the files of k0s that do the same.
# What is marked as seen comes from a run of k0s 1.36.3, which also lets members join as learners.
# It has no Kubernetes. A token is the address of a controller, and works once, as after k0sctl.
set -eu
PATH=/opt/embedded:$PATH top=/var/lib/k0s unit=/etc/systemd/system/k0scontroller.service
address=$(sed -n 's/ *peerAddress: //p' /etc/k0s/k0s.yaml)
quota=$(sed -n 's/ *quota-backend-bytes: //p' /etc/k0s/k0s.yaml)
pki=$top/pki/etcd peer=https://$address:2380 client=https://127.0.0.1:2379
fatal() { echo "Error: $1" >&2 && exit 1; }
ctl() {
    etcdctl --endpoints $client --cacert $pki/ca.crt --cert $top/pki/apiserver-etcd-client.crt \
        --key $top/pki/apiserver-etcd-client.key "$@"
}

# cmd/api/api.go: the new member votes at once.
api() {
    read -r name url
    for _ in $(seq 20); do
        ctl member add "$name" --peer-urls "$url" | grep ^ETCD_INITIAL_CLUSTER= | cut -d '"' -f 2 | grep . && break
        sleep 1
    done
}

# pkg/component/controller/etcd.go: it joins only with a token and without a database. Without
# both, it begins a new cluster. Each start issues the peer certificate again.
controller() {
    mkdir -p $top/etcd && chmod 700 $top/etcd && cp -an /opt/embedded/pki $top
    for end in crt key; do cp -a "/opt/embedded/$address.$end" $pki/peer.$end; done
    first=() token=$(sed -n 's/.*--token-file \([^ ]*\).*/\1/p' <<<"$*")
    if [ -n "$token" ] && [ ! -e $top/etcd/member/snap/db ]; then
        [ -s "$token" ] || fatal "failed to sync etcd config"
        exec 3<>"/dev/tcp/$(cat "$token")/9443"
        echo "$HOSTNAME $peer" >&3 && read -r members <&3 && : >"$token"
        first=("--initial-cluster=$members" --initial-cluster-state=existing)
    fi
    systemd-socket-activate --listen 9443 --accept --inetd "$0" api 2>/dev/null &
    trap 'kill $(jobs -pr); wait; exit' TERM
    # Seen: it exits, and stops etcd, if NOSPACE refuses its first write.
    if ctl --dial-timeout 60s --command-timeout 60s alarm list 2>/dev/null | grep -q NOSPACE; then
        echo "Error: failed to create EtcdMember object: etcdserver: mvcc: database space exceeded"
        kill $$
    fi &
    # pkg/supervisor/supervisor.go: the unit stays active while etcd crashes.
    for _ in $(seq 100); do
        etcd --name="$HOSTNAME" --data-dir=$top/etcd "${first[@]}" --quota-backend-bytes="${quota:-0}" \
            --listen-client-urls=$client --advertise-client-urls=$client --client-cert-auth=true \
            --listen-peer-urls="$peer" --initial-advertise-peer-urls="$peer" --peer-client-cert-auth=true \
            --trusted-ca-file=$pki/ca.crt --cert-file=$pki/server.crt --key-file=$pki/server.key \
            --peer-trusted-ca-file=$pki/ca.crt --peer-cert-file=$pki/peer.crt --peer-key-file=$pki/peer.key \
            2> >(sed -u 's/["\\]/\\&/g; s/.*/time="2026-01-01 00:00:00" level=info msg="&" component=etcd stream=stderr/') &
        wait $! || sleep 3
        sleep 2
    done
}

case "$*" in
controller*) controller "$@" ;;
api) api ;;
"token create"*) echo "$address" ;;
"install controller"*) # pkg/install/systemd_linux.go. The long pause holds a crash loop still.
    [ ! -e $unit ] || fatal "Init already exists: $unit"
    printf '[Service]\nExecStart=%s\nKillMode=process\nRestart=always\nRestartSec=120\n' "$0 ${*:2}" >$unit
    systemctl daemon-reload
    ;;
start) # Seen: also after a new installation. A stop during its start leaves the unit failed.
    ! systemctl is-failed -q k0scontroller || fatal "service in failed state"
    systemctl start k0scontroller
    ;;
reset) # docs/reset.md
    ! systemctl is-active -q k0scontroller || fatal "k0s seems to be running"
    rm -rf $top $unit
    ;;
etcdctl*) ctl "${@:2}" ;;
*) fatal "not imitated: $*" ;;
esac
