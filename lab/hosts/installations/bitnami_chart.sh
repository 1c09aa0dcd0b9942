#!/bin/sh
# Makes the decisions of Bitnami's start script and hooks, with shorter waits. $CHART is the major
# release of the chart. Left out: snapshots, configuration files, and enabling authentication.
set -e
data=$ETCD_DATA_DIR url=$ETCD_INITIAL_ADVERTISE_PEER_URLS farewell=/bitnami/etcd/member_removal.log
secret=${ETCD_ROOT_PASSWORD:-$(cat "${ETCD_ROOT_PASSWORD_FILE:-/dev/null}")}
others=$(echo "$ETCD_INITIAL_CLUSTER" | tr , '\n' | sed "/^$ETCD_NAME=/d; s/.*=//; s/2380/2379/")

ask() { etcdctl --dial-timeout "${WAIT:-2s}" --command-timeout "${WAIT:-3s}" ${secret:+--user "root:$secret"} "$@"; }
ask_others() { ask --endpoints "$(echo $others | tr ' ' ,)" "$@"; }
listed_id() { ask_others member list | grep -F "$url" | cut -d , -f 1; }
own_id() { cat "$data/member_id" 2>/dev/null || listed_id; }
most_are_healthy() {
    healthy=$(ask_others endpoint health 2>&1 | grep -c 'is healthy') || :
    [ $((2 * healthy)) -gt "$(echo "$others" | grep -c .)" ]
}
join() {
    mkdir -p "$data"
    ask_others member add "$ETCD_NAME" --peer-urls "$url" | grep '^ETCD_' >"$data/new_member_envs"
}
join_when_healthy() {
    until most_are_healthy; do echo 'WARN waiting for the others' && sleep 3; done
    [ -n "$(listed_id)" ] || until join; do sleep 3; done
}
leave() { old=$(listed_id) && { [ -z "$old" ] || ask_others member remove "$old"; }; }
found_cluster() {
    for _ in 1 2 3 4 5 6 7 8; do getent hosts "$ETCD_CLUSTER_DOMAIN" >/dev/null && return; sleep 1; done
    echo 'ERROR the domain does not have an IP per initial member' && exit 1
}
is_rejected() { # It hides etcd's log, and waits for ever if etcd ends for another reason.
    signs='permanently removed|ID mismatch'
    etcd >/dev/shm/trial 2>&1 &
    trial=$!
    echo 'INFO ==> trying etcd'
    until grep -qE "$signs|established TCP streaming" /dev/shm/trial; do sleep 1; done
    kill $trial
    wait
    grep -qE "$signs" /dev/shm/trial
}
start_as_founder() { # The script of 2022 ignores the answer of `member add`, and so waits for ever.
    echo 'INFO ==> waiting for the member ID'
    etcd >/dev/null 2>&1 &
    until [ -s "$data/member_id" ]; do
        ask_others member list | grep -F " $ETCD_NAME," | cut -d , -f 1 >"$data/member_id"
        sleep 1
    done
}

start_before_11() {
    if [ -z "$(ls -A "$data" 2>/dev/null)" ]; then
        if [ "$ETCD_INITIAL_CLUSTER_STATE" = new ]; then found_cluster; else join_when_healthy; fi
    elif ! most_are_healthy; then
        :
    elif grep -qs removed $farewell || [ ! -d "$data/member/snap" -a ! -f "$data/member_id" ]; then
        rm -rf "$data"/* $farewell
        join
        [ "$ETCD_INITIAL_CLUSTER_STATE" != new ] || start_as_founder
    else
        rm -f $farewell
        [ ! -f "$data/member_id" ] || ask_others member update "$(own_id)" --peer-urls "$url"
    fi
}
start_since_11() {
    if [ -z "$(ls -A "$data" 2>/dev/null)" ]; then
        if ask_others endpoint status --cluster >/dev/null 2>&1; then leave && join_when_healthy; else found_cluster; fi
    elif most_are_healthy && is_rejected; then
        rm -rf "$data"
        leave
        join
    fi
}
remember_id() {
    until id=$(ask member list 2>&1 | grep -F "$url"); do sleep 1; done
    echo "${id%%,*}" >"$data/member_id"
}

case ${0##*/} in
prestop.sh) ask_others member remove "$(own_id)" >$farewell ;;
preupgrade.sh)
    members=$(ask_others member list)
    echo "$members" | tr -d ' ' | while IFS=, read -r id _ name _; do
        case ,$ETCD_INITIAL_CLUSTER in *",$name="*) ;; *) ask_others member remove "$id" ;; esac
    done
    ;;
*)
    if [ -z "$others" ]; then :; elif [ "$CHART" -lt 11 ]; then start_before_11; else start_since_11; fi
    [ "$CHART" -ge 11 ] || [ -s "$data/member_id" ] || remember_id &
    set -a
    [ ! -f "$data/new_member_envs" ] || . "$data/new_member_envs"
    exec etcd
    ;;
esac
