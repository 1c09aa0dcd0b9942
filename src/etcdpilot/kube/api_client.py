"""What etcdpilot asks of an API server of Kubernetes."""

import asyncio
import json
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Mapping,
    Sequence,
)
from contextlib import aclosing, closing, suppress
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from etcdpilot.kube.api_types import (
    ANSWER_SECONDS,
    OF_KUBELET,
    PASSING,
    POD,
    ExecOutcome,
    KubeChange,
    KubeExpired,
    KubeKind,
    KubeNotFound,
    KubeObject,
    KubeTooBusy,
    PodStream,
)
from etcdpilot.kube.background import begin, each_from_there, there

if TYPE_CHECKING:  # these need the extra `kubernetes`, or take long to import
    from etcdpilot.kube.kubeconfig import KubeAccess
    from etcdpilot.kube.websocket_channels import ChannelSocket

Address = tuple[KubeKind, str, str, str]  # with the namespace, the name and the part
PAGE = 500
WATCH_SECONDS = 240  # then the server ends it, so a longer silence is a broken connection
LONGEST_LOG, LONGEST_STDERR = 16 << 20, 1 << 16
STDIN, STDOUT, STDERR, STATUS = 0, 1, 2, 3


def path_of(kind: KubeKind, namespace: str, name: str = "", part: str = "") -> str:
    root = "apis" if "/" in kind.api_version else "api"
    scope = ("namespaces", namespace) if namespace and kind.namespaced else ()
    # Dots are encoded, so that no name is taken for a step of the path.
    words = (quote(x, safe="") for x in (*scope, kind.plural, name, part) if x)
    steps = (x if x.strip(".") else x.replace(".", "%2E") for x in words)
    return f"/{root}/{kind.api_version}/{'/'.join(steps)}"


def described(verb: str, kind: KubeKind, namespace: str, name: str = "", part: str = "") -> str:
    """In the words of RBAC: `get pods/log etcd-0 in the namespace default`."""
    resource = f"{kind.plural}/{part}" if part else kind.plural
    place = f"in the namespace {namespace}" if namespace and kind.namespaced else ""
    return " ".join(filter(None, (verb, resource, name, place)))


def address_of(document: KubeObject) -> tuple[KubeKind, str, str]:
    metadata = document["metadata"]
    return KubeKind.of(document), metadata.get("namespace", ""), metadata.get("name", "")


class KubeApi:
    """Usable from any thread and any event loop. It raises the errors of `api_types.py`.

    `namespace` is empty for kinds that have none, and to list or watch all namespaces. `labels` and
    `fields` are selectors as kubectl takes them. `part` is a subresource, such as `status`.
    """

    def __init__(self, access: KubeAccess) -> None:
        from etcdpilot.kube.transport import KubeTransport

        self.server = access.server
        self.context = access.context  # empty for the service account of a pod
        self.namespace = access.namespace  # the default of the context, or that of our own pod
        self.inside = access.inside  # this process runs in a pod, and reaches others directly
        self._transport = KubeTransport(access)

    def blocking[T](self, work: Coroutine[Any, Any, T]) -> T:
        """For synchronous callers, also below a running loop: `api.blocking(api.get(…))`."""

        async def logged_in() -> T:
            """A person may take minutes to log in, which no time limit of `work` is meant for."""
            with closing(work):
                await self._transport.log_in()
                return await work

        running = begin(logged_in())
        try:
            return running.result()
        finally:
            running.cancel()

    async def _fetch(
        self, doing: str, method: str, path: str, query: Mapping[str, Any], **more: Any
    ) -> bytes:
        async def fetch() -> bytes:
            response = await self._transport.send(doing, method, path, query, **more)
            return await self._transport.body_of(doing, response)

        return await there(fetch())

    async def _call(
        self, doing: str, method: str, path: str, query: Mapping[str, Any], **more: Any
    ) -> KubeObject:
        return self._parsed(doing, await self._fetch(doing, method, path, query, **more))

    def _parsed(self, doing: str, answer: bytes | str) -> KubeObject:
        with suppress(ValueError):
            if isinstance(document := json.loads(answer), dict):
                return document
        raise self._transport.unreachable(doing, "Another program answers there.")

    async def get(self, kind: KubeKind, namespace: str, name: str) -> KubeObject | None:
        """None if there is no such object."""
        doing = described("get", kind, namespace, name)
        try:
            return await self._call(doing, "GET", path_of(kind, namespace, name), {})
        except KubeNotFound:
            return None

    async def list(
        self, kind: KubeKind, namespace: str, *, labels: str = "", fields: str = ""
    ) -> Sequence[KubeObject]:
        selectors = {"labelSelector": labels, "fieldSelector": fields}
        return (await self._listing(kind, namespace, selectors))[0]

    async def _listing(
        self, kind: KubeKind, namespace: str, selectors: Mapping[str, str]
    ) -> tuple[Sequence[KubeObject], str]:
        doing, path = described("list", kind, namespace), path_of(kind, namespace)
        typed = {"apiVersion": kind.api_version, "kind": kind.name}  # items come without them
        items, position = [], ""
        while True:
            query = {**selectors, "limit": PAGE, "continue": position}
            page = await self._call(doing, "GET", path, query)
            items += [typed | each for each in page.get("items") or ()]
            metadata = page.get("metadata") or {}
            if not (position := metadata.get("continue", "")):
                return items, metadata.get("resourceVersion", "")

    async def create(self, document: KubeObject, *, dry_run: bool = False) -> KubeObject:
        """KubeConflict if it exists."""
        kind, namespace, name = address_of(document)
        doing, query = described("create", kind, namespace, name), {"fieldManager": "etcdpilot"}
        query["dryRun"] = "All" if dry_run else ""
        return await self._call(doing, "POST", path_of(kind, namespace), query, body=document)

    async def replace(self, document: KubeObject) -> KubeObject:
        """KubeConflict if it has a `resourceVersion` or `uid` that is not the current one."""
        address = address_of(document)
        doing, query = described("update", *address), {"fieldManager": "etcdpilot"}
        return await self._call(doing, "PUT", path_of(*address), query, body=document)

    async def apply(self, document: KubeObject) -> KubeObject:
        """Server-side apply, which takes fields from other managers. Conditional like `replace`."""
        return await self._patch((*address_of(document), ""), document, "apply-patch+yaml", "true")

    async def patch(
        self, kind: KubeKind, namespace: str, name: str, change: Any, *, part: str = ""
    ) -> KubeObject:
        """A `metadata.resourceVersion` in a merge patch is a precondition."""
        return await self._patch((kind, namespace, name, part), change, "merge-patch+json")

    async def _patch(self, address: Address, body: Any, form: str, force: str = "") -> KubeObject:
        doing, path = described("patch", *address), path_of(*address)
        query = {"fieldManager": "etcdpilot", "force": force}
        headers = {"Content-Type": f"application/{form}"}
        return await self._call(doing, "PATCH", path, query, body=body, headers=headers)

    async def delete(
        self,
        kind: KubeKind,
        namespace: str,
        name: str,
        *,
        uid: str = "",
        version: str = "",
        force: bool = False,
        grace_seconds: int | None = None,
    ) -> bool:
        """False if it was gone. KubeConflict for another `uid` or `version`. It does not wait.
        `force`: without a grace period, so a pod is forgotten although it may still run."""
        if not name:
            raise ValueError("Without a name, Kubernetes would delete all of that kind.")
        conditions = {"uid": uid, "resourceVersion": version}
        options = {
            "preconditions": {key: value for key, value in conditions.items() if value},
            "propagationPolicy": "Background",
            "gracePeriodSeconds": 0 if force else grace_seconds,
        }
        doing = described("delete", kind, namespace, name)
        try:
            await self._call(doing, "DELETE", path_of(kind, namespace, name), {}, body=options)
        except KubeNotFound:
            return False
        return True

    async def evict(self, namespace: str, pod: str, *, uid: str = "") -> bool:
        """Delete a pod if its disruption budget allows that. False if it does not, for now."""
        address = (POD, namespace, pod, "eviction")
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"namespace": namespace, "name": pod},
            "deleteOptions": {"preconditions": {"uid": uid} if uid else {}},
        }
        doing = described("create", *address)
        try:
            await self._call(doing, "POST", path_of(*address), {}, body=eviction, repeats=PASSING)
        except KubeNotFound:
            pass
        except KubeTooBusy:
            return False
        return True

    async def allows(self, namespace: str, verb: str, resource: str) -> bool:
        """Ask whether the user has this right. `resource` is PLURAL[.GROUP][/PART]."""
        whole, _, part = resource.partition("/")
        plural, _, group = whole.partition(".")
        subject = {"namespace": namespace, "group": group, "resource": plural, "subresource": part}
        review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview"}
        spec = {"resourceAttributes": subject | {"verb": verb}}
        answer = await self.create({**review, "metadata": {}, "spec": spec})
        return bool(answer["status"]["allowed"])

    def watch(
        self, kind: KubeKind, namespace: str, *, labels: str = "", fields: str = ""
    ) -> AsyncIterator[KubeChange]:
        """ADDED for all that exist, then each change. It resumes by itself, and ends only with an
        error, such as KubeUnreachable."""
        selectors = {"labelSelector": labels, "fieldSelector": fields}
        return each_from_there(self._changes(kind, namespace, selectors))

    async def _changes(
        self, kind: KubeKind, namespace: str, selectors: Mapping[str, str]
    ) -> AsyncGenerator[KubeChange]:
        """If the history is compacted, a new list is compared with what the caller knows."""
        known: dict[str, KubeObject] = {}
        while True:
            items, version = await self._listing(kind, namespace, selectors)
            before, known = known, {each["metadata"]["uid"]: each for each in items}
            for uid in before.keys() - known.keys():
                yield KubeChange("DELETED", before[uid])
            for uid, each in known.items():
                if each != before.get(uid):
                    yield KubeChange("MODIFIED" if uid in before else "ADDED", each)
            with suppress(KubeExpired):
                async with aclosing(self._since(kind, namespace, selectors, version)) as changes:
                    async for change in changes:
                        known[change.object["metadata"]["uid"]] = change.object
                        if change.type == "DELETED":
                            del known[change.object["metadata"]["uid"]]
                        yield change

    async def _since(
        self, kind: KubeKind, namespace: str, selectors: Mapping[str, str], version: str
    ) -> AsyncGenerator[KubeChange]:
        doing, path = described("watch", kind, namespace), path_of(kind, namespace)
        query = {**selectors, "watch": "true", "allowWatchBookmarks": "true"}
        while True:
            query |= {"resourceVersion": version, "timeoutSeconds": str(WATCH_SECONDS)}
            lines = self._lines(doing, path, query, WATCH_SECONDS + ANSWER_SECONDS)
            async with aclosing(lines):
                async for line in lines:
                    event = self._parsed(doing, line)
                    subject = event["object"]
                    if event["type"] == "ERROR":
                        code, message = subject.get("code", 500), subject.get("message", "")
                        raise self._transport.refusal(doing, code, message)
                    version = subject["metadata"]["resourceVersion"]
                    if event["type"] != "BOOKMARK":
                        yield KubeChange(event["type"], subject)
            await asyncio.sleep(0.2)  # a proxy may end each watch at once

    async def _lines(
        self, doing: str, path: str, query: Mapping[str, Any], patience: float | None
    ) -> AsyncGenerator[str]:
        response = await self._transport.send(doing, "GET", path, query, patience=patience)
        begun = b""
        try:
            with self._transport.translated(doing):
                async for piece in response.aiter_bytes():
                    *lines, begun = (begun + piece).split(b"\n")
                    for line in lines:
                        yield line.decode(errors="replace")
            if begun:
                yield begun.decode(errors="replace")
        finally:
            await response.aclose()

    async def logs(
        self,
        namespace: str,
        pod: str,
        *,
        container: str = "",
        lines: int = 200,
        previous: bool = False,
        seconds: int = 0,
    ) -> str:
        """The last lines. KubeRejected if the container has not started yet. With `seconds`, only
        those that are no older, each with its time."""
        address = (POD, namespace, pod, "log")
        query = {"container": container, "tailLines": lines, "previous": previous}
        query["limitBytes"] = LONGEST_LOG
        query |= {"sinceSeconds": seconds, "timestamps": True} if seconds else {}
        doing = described("get", *address)
        text = await self._fetch(doing, "GET", path_of(*address), query, repeats=OF_KUBELET)
        return text.decode(errors="replace")

    def follow_logs(
        self, namespace: str, pod: str, *, container: str = "", lines: int = 200
    ) -> AsyncIterator[str]:
        """The last lines and all further ones, until the container ends."""
        address = (POD, namespace, pod, "log")
        query = {"container": container, "tailLines": lines, "follow": True}
        doing = described("get", *address)
        return each_from_there(self._lines(doing, path_of(*address), query, None))

    async def exec(
        self,
        namespace: str,
        pod: str,
        command: Sequence[str],
        *,
        container: str = "",
        stdout: Callable[[bytes], Awaitable[None]] | None = None,
        stdin: bytes = b"",
    ) -> ExecOutcome:
        """`stdout` runs in the caller's loop, in constant memory. There is no time limit.
        `stdin` is never closed, so the command must know its length."""
        from etcdpilot.kube.websocket_channels import V4, V5, ChannelSocket

        address = (POD, namespace, pod, "exec")
        doing = described("get", *address)
        query = {"container": container, "command": tuple(command), "stdout": True, "stderr": True}
        query["stdin"] = bool(stdin)
        channels = await there(
            ChannelSocket.open(self._transport, doing, path_of(*address), query, f"{V5}, {V4}")
        )
        try:
            with suppress(ConnectionError):  # the outcome says why
                await there(channels.send(STDIN, stdin))
            return await self._outcome(doing, channels, stdout)
        finally:
            begin(channels.close())

    async def _outcome(
        self,
        doing: str,
        channels: ChannelSocket,
        stdout: Callable[[bytes], Awaitable[None]] | None,
    ) -> ExecOutcome:
        kept = {STDOUT: bytearray(), STDERR: bytearray(), STATUS: bytearray()}
        async with aclosing(each_from_there(channels.batches())) as batches:
            async for batch in batches:
                for channel, data in batch:
                    kept.setdefault(channel, bytearray()).extend(data)
                del kept[STDERR][:-LONGEST_STDERR]
                if stdout and kept[STDOUT]:
                    await stdout(bytes(kept[STDOUT]))
                    kept[STDOUT].clear()
        if not kept[STATUS]:
            raise self._transport.unreachable(
                doing, "The connection closed before the command finished."
            )
        status = self._parsed(doing, bytes(kept[STATUS]))
        causes = (status.get("details") or {}).get("causes") or ()
        code = next((int(x["message"]) for x in causes if x.get("reason") == "ExitCode"), 0)
        if status.get("status") != "Success" and not code:
            raise self._transport.refusal(doing, 400, status.get("message", ""))
        return ExecOutcome(code, bytes(kept[STDOUT]), bytes(kept[STDERR]))

    async def forward(self, namespace: str, pod: str, port: int) -> PodStream:
        """Most callers want `kube.port_forward`."""
        from etcdpilot.kube.websocket_channels import V4, ChannelSocket, ForwardedPort

        address = (POD, namespace, pod, "portforward")
        doing, path = described("get", *address), path_of(*address)
        opening = ChannelSocket.open(self._transport, doing, path, {"ports": port}, V4)
        return ForwardedPort(await there(opening))
