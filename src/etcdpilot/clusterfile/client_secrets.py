"""Programs in Kubernetes: the entries of `consumers`, and the users, that get a Secret."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from etcdpilot.clusterfile.consumers import OF_HOSTS, ConsumerSection, fill_consumers
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.model.spec.client_secrets import ClientSecret, usual_secret_name
from etcdpilot.model.spec.pods import PodsSpec


def give_secrets(listed: Sequence[ConsumerSection], draft: ClusterDraft, pods: PodsSpec) -> None:
    """To each entry without keys for hosts, and to each user that no entry names."""
    entries = [each for each in listed for _ in each.hosts or [""]]
    users = list(entries_for_users(listed, draft))
    draft.consumers += fill_consumers(users, None, "", with_users=True)
    for place, entry in enumerate((*entries, *users)):
        if not entry.keys_among(OF_HOSTS):
            secret = secret_of(entry, draft.name, pods)
            in_pods = replace(draft.consumers[place], unit="", file="", pauses=False)
            draft.consumers[place] = replace(in_pods, secret=secret, certificates=secret.folder)


def entries_for_users(
    listed: Sequence[ConsumerSection], draft: ClusterDraft
) -> Iterator[ConsumerSection]:
    """The name of a user need not be valid as that of an entry."""
    named = {each.etcd_user for each in draft.consumers}
    cluster = draft.name
    taken = {
        each.secret or usual_secret_name(cluster, each.name or each.program) for each in listed
    }
    users = draft.auth.users if draft.auth else ()
    for user in (each.name for each in users):
        is_free = usual_secret_name(cluster, user) not in taken
        secret = usual_secret_name(cluster, user if is_free else f"user {user}")
        if user not in named:
            yield ConsumerSection.model_construct(program="other", name=user, secret=secret)


def secret_of(entry: ConsumerSection, cluster: str, pods: PodsSpec) -> ClientSecret:
    return ClientSecret(
        entry.secret or usual_secret_name(cluster, entry.name or entry.program),
        PodsSpec(entry.namespace or pods.namespace, pods.context, pods.kubeconfig),
        f"{pods.namespace}/{cluster}",
        tuple(entry.workloads or ()),
    )
