#!/bin/sh -e
# Stands in for the start script of Bitnami's image outside of Kubernetes, in its older form.
export ETCD_DATA_DIR=/bitnami/etcd/data
export ETCD_LISTEN_CLIENT_URLS="${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}"
export ETCD_ADVERTISE_CLIENT_URLS="${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}"
if [ "$ALLOW_NONE_AUTHENTICATION" != yes ]; then
    echo 'ERROR ==> Set ETCD_ROOT_PASSWORD, or ALLOW_NONE_AUTHENTICATION=yes.' >&2
    exit 1
fi
others=$(echo "$ETCD_INITIAL_CLUSTER" | sed -E "s/$ETCD_NAME=[^,]*,?//; s/,$//; s/[^,]*=//g; s/2380/2379/g")
if [ -f $ETCD_DATA_DIR/member_id ] && etcdctl --endpoints "$others" get health >/dev/null 2>&1; then
    echo 'INFO  ==> Updating member in existing cluster' >&2
    read -r id <$ETCD_DATA_DIR/member_id
    etcdctl --endpoints "$others" member update "$id" --peer-urls "$ETCD_INITIAL_ADVERTISE_PEER_URLS"
fi
[ "$(id -u)" != 0 ] || exec chroot --userspec 1000:1000 / etcd
exec etcd
