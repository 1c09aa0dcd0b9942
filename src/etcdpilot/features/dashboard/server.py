"""The server: who may ask, which page is meant, and in which form it is answered."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

import uvicorn
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import (
    FileResponse,
    HTMLResponse,
    JSONResponse,
    PlainTextResponse,
    RedirectResponse,
    Response,
    StreamingResponse,
)
from starlette.routing import Route
from uvicorn.protocols.http.h11_impl import H11Protocol

from etcdpilot.console.documents import dump
from etcdpilot.console.error_output import unforeseen
from etcdpilot.features.dashboard.actions import CANCEL_RESTORE, read_action
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.html import tag
from etcdpilot.features.dashboard.layout import (
    TABS,
    Frame,
    NoSuchPage,
    Page,
    Visit,
    address,
    age_view,
    document,
    hash_of,
    health_title,
    health_view,
    plan_address,
    whole_page,
)
from etcdpilot.features.dashboard.logins_and_sessions import SESSION_SECONDS, Logins, refusal
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.page_plans import PlanForAction, Planner
from etcdpilot.features.dashboard.pages.backup_page import backup_page
from etcdpilot.features.dashboard.pages.backups_page import backups_page, save_backup
from etcdpilot.features.dashboard.pages.certificates_page import certificates_page
from etcdpilot.features.dashboard.pages.key_page import change_key, key_page
from etcdpilot.features.dashboard.pages.keys_page import keys_page
from etcdpilot.features.dashboard.pages.member_page import member_page
from etcdpilot.features.dashboard.pages.members_page import members_page
from etcdpilot.features.dashboard.pages.overview_page import clusters_page, overview_page
from etcdpilot.features.dashboard.pages.plans_page import proposal_page, run_page
from etcdpilot.features.dashboard.pages.repair_page import (
    decline_question,
    repair_page,
    start_or_answer,
)
from etcdpilot.features.dashboard.pages.space_page import space_page
from etcdpilot.features.dashboard.pages.timeline_page import (
    history_document,
    plans_page,
    timeline_page,
)
from etcdpilot.features.dashboard.pages.undo_page import carry_out, undo_events_page, undo_page
from etcdpilot.features.dashboard.pieces import error_view
from etcdpilot.libs.private_ports import user_of
from etcdpilot.model.advice import Command, rendered
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.state.runs import request_stop

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send


Form = dict[str, str]
FormHandler = Callable[[Request, Form], Awaitable[str | Page]]
FILES = Path(__file__).parent / "files"
KINDS = {"style.css": "text/css", "page.js": "text/javascript", "icon.svg": "image/svg+xml"}
PUBLIC_FILES = ("/files/style.css", "/files/icon.svg")
MOST_RESULTS = 50  # of forms, that are remembered
HEARTBEAT_SECONDS = 10.0
LARGEST_FORM = 2 * 1024 * 1024
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}
PAGES: dict[str, Callable[[Visit], Page | Awaitable[Page]]] = {
    "": overview_page,
    "overview": overview_page,
    "members": members_page,
    "member": member_page,
    "timeline": timeline_page,
    "plans": plans_page,
    "repair": repair_page,
    "space": space_page,
    "keys": keys_page,
    "key": key_page,
    "undo": undo_page,
    "undo-events": undo_events_page,
    "backups": backups_page,
    "backup": backup_page,
    "certificates": certificates_page,
}
NEW_LINK = "To get a login link, run on the machine of the dashboard:"


def login_help(title: str, text: str, command: str, status: int) -> Response:
    body = tag(
        "main",
        tag("h1", title),
        tag("p", text),
        tag("p", tag("code", command)),
        class_="card login",
    )
    return HTMLResponse(document("Log in", body), status)


class Guard:
    """Refuses every request that is not from a browser that has logged in, before anything else
    looks at it. Only the login link and the style of its pages need no login."""

    def __init__(self, app: ASGIApp, logins: Logins) -> None:
        self.app, self.logins = app, logins

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        request = Request(scope)

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [
                    *message["headers"],
                    *((name.lower().encode(), value.encode()) for name, value in HEADERS.items()),
                ]
            await send(message)

        answer = self._refused(request)
        await (answer or self.app)(scope, receive, send_with_headers)

    def _refused(self, request: Request) -> Response | None:
        if why := refusal(request.method, request.headers):
            return PlainTextResponse(why + "\n", 403)
        path = request.scope["path"]
        if (path.startswith("/login/") or path in PUBLIC_FILES) and request.method == "GET":
            return None
        word = request.cookies.get(self.logins.cookie, "")
        if word and self.logins.is_logged_in(word, asked_by(request)):
            return None
        command = Command("dashboard --port {} --new-link", self.logins.port).line()
        if "text/html" not in request.headers.get("accept", ""):
            return PlainTextResponse(f"{NEW_LINK}\n    {command}\n", 401)
        return login_help("Log in", NEW_LINK, command, 401)


class LocalProtocol(H11Protocol):
    """Passes on as the client of a connection which user of this machine has opened it."""

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self.client = (str(user_of(transport.get_extra_info("socket"))), 0)


def asked_by(request: Request) -> int | None:
    """The user of this machine who runs the browser, or `ssh -L`."""
    user = request.client.host if request.client else ""
    return int(user) if user.isdecimal() else None


class Dashboard:
    """All pages of one server."""

    def __init__(
        self, clusters: Sequence[WatchedCluster], news: News, logins: Logins, *, changes: bool
    ) -> None:
        self.clusters, self.news, self.logins, self.changes = clusters, news, logins, changes
        self.planners = {each.slug: Planner(each) for each in clusters}
        self.results: dict[tuple[str, bytes], asyncio.Future[str | Page]] = {}

    def application(self) -> Starlette:
        cluster = "/c/{cluster}"
        routes = [
            Route("/", self.show(self.start_page)),
            Route("/clusters.json", self.show(self.start_page)),
            Route("/login/{word}", self.log_in),
            Route("/logout", self.log_out, methods=["POST"]),
            Route("/files/{name}", self.file),
            Route("/events", self.events),
            Route(f"{cluster}/plan", self.show(self.proposal)),
            Route(f"{cluster}/plan.json", self.show(self.proposal)),
            Route(f"{cluster}/plan", self.changing(self.approve), methods=["POST"]),
            Route(f"{cluster}/backups", self.changing(self.save_backup), methods=["POST"]),
            Route(f"{cluster}/repair", self.changing(self.repair), methods=["POST"]),
            Route(f"{cluster}/key", self.changing(self.change_key), methods=["POST"]),
            Route(f"{cluster}/undo", self.changing(self.undo), methods=["POST"]),
            Route(f"{cluster}/plans/{{run}}/stop", self.changing(self.stop_run), methods=["POST"]),
            Route(f"{cluster}/plans/{{run}}", self.show(self.run)),
            Route(f"{cluster}/{{place}}", self.show(self.page)),
            Route(f"{cluster}/", self.show(self.page)),
        ]
        return Starlette(routes=routes, middleware=[Middleware(Guard, logins=self.logins)])

    # Logins

    async def log_in(self, request: Request) -> Response:
        word, user = request.path_params["word"], asked_by(request)
        session = self.logins.log_in(word, user)
        if session is None:
            command = Command("dashboard --port {} --new-link", self.logins.port).line()
            why = "A login link works once, for a quarter of an hour. To get another one:"
            return login_help("This link does not work any more", why, command, 403)
        # Not a redirect: browsers leave out strict cookies if a link of another site led here.
        link = tag("p", tag("a", "Open the dashboard", href="/"))
        text = document(
            "Logged in", tag("main", tag("h1", "You are logged in"), link, class_="card login")
        )
        answer = HTMLResponse(text, headers={"Refresh": "0; url=/"})
        answer.set_cookie(
            self.logins.cookie, session, SESSION_SECONDS, httponly=True, samesite="strict"
        )
        return answer

    async def log_out(self, request: Request) -> Response:
        self.logins.log_out(request.cookies.get(self.logins.cookie, ""))
        answer = RedirectResponse("/", 303)
        answer.delete_cookie(self.logins.cookie, httponly=True, samesite="strict")
        return answer

    # What pages need

    async def file(self, request: Request) -> Response:
        name = request.path_params["name"]
        if name not in KINDS:
            return PlainTextResponse("There is no such file.\n", 404)
        return FileResponse(FILES / name, media_type=KINDS[name])

    async def events(self, request: Request) -> Response:
        """One event whenever something has changed; pages then ask for their parts."""

        async def stream() -> AsyncIterator[str]:
            self.news.listeners += 1
            try:
                yield "retry: 500\ndata: hello\n\n"
                while True:
                    changed = await self.news.wait(HEARTBEAT_SECONDS)
                    yield "data: changed\n\n" if changed else ": still here\n\n"
            finally:
                self.news.listeners -= 1
                self.news.touch()

        return StreamingResponse(stream(), media_type="text/event-stream")

    def show(
        self, make: Callable[[Request], Awaitable[Page]]
    ) -> Callable[[Request], Awaitable[Response]]:
        """Answer with the page as HTML, as JSON, or with its parts alone."""

        async def answer(request: Request) -> Response:
            self.news.touch()
            try:
                only_health = request.headers.get("x-parts") == "health"
                page = Page("", [], None) if only_health else await make(request)
            except Exception as error:
                page = self.error_page(request, error)
            if request.scope["path"].endswith(".json"):
                return Response(
                    dump(page.document) + "\n", page.status, media_type="application/json"
                )
            frame = self.frame(request)
            if visit := getattr(request.state, "visit", None):
                again = request.url.remove_query_params("turned")
                page.age = age_view(visit, f"{again.path}?{again.query}")
            if "x-parts" in request.headers:
                named = [("health", health_view(frame)), ("age", page.age), *page.parts]
                parts = [(name, hash_of(html), html) for name, html in named]
                return JSONResponse(
                    {"parts": parts, "goto": page.goto, "health": health_title(frame)}
                )
            return HTMLResponse(whole_page(page, frame), page.status)

        return answer

    def frame(self, request: Request) -> Frame:
        place = "".join(request.scope["path"].split("/")[3:4])
        slug = request.path_params.get("cluster")
        if slug is None and len(self.clusters) == 1:
            slug = self.clusters[0].slug
        found = next((each for each in self.clusters if each.slug == slug), None)
        return Frame(self.clusters, self.changes, found, TABS.get(place, place))

    def error_page(self, request: Request, raised: Exception) -> Page:
        error = unforeseen(raised)
        cluster = self.frame(request).cluster or self.clusters[0]
        status = 404 if isinstance(error, NoSuchPage) else 400
        content = error_view(error, cluster)
        found = {"error": rendered(error.whole, cluster.selection)}
        title = "Page not found" if status == 404 else "This did not work"
        is_answer = request.method == "POST"
        return Page(title, [("error", content)], found, status=status, is_answer=is_answer)

    def cluster(self, request: Request) -> WatchedCluster:
        found = self.frame(request).cluster
        if found is None:
            raise NoSuchPage("This dashboard does not show such a cluster.")
        return found

    # Pages

    def visit(self, request: Request) -> Visit:
        query, is_update = request.scope["query_string"], "x-parts" in request.headers
        visit = request.state.visit = Visit(self.cluster(request), query, self.changes, is_update)
        return visit

    async def start_page(self, request: Request) -> Page:
        if len(self.clusters) == 1 and request.scope["path"] == "/":
            return await overview_page(self.visit(request))
        return clusters_page(self.clusters)

    async def page(self, request: Request) -> Page:
        visit, place = self.visit(request), request.path_params.get("place", "")
        if place == "history.json":
            return Page("History", [], await history_document(visit))
        make = PAGES.get(place.removesuffix(".json"))
        if make is None:
            raise NoSuchPage("There is no such page.")
        page = make(visit)
        return page if isinstance(page, Page) else await page

    async def run(self, request: Request) -> Page:
        cluster, name = self.cluster(request), request.path_params["run"].removesuffix(".json")
        return run_page(cluster, self.planners[cluster.slug], name, changes=self.changes)

    async def proposal(self, request: Request) -> Page:
        """Only a person who opens the page gets a new plan, not the page that updates itself."""
        cluster, action = self.cluster(request), read_action(request.query_params)
        planner = self.planners[cluster.slug]
        if not self.changes:
            return await proposal_page(self.visit(request), PlanForAction(action))
        proposal = planner.propose(action, fresh="x-parts" not in request.headers)
        page = await proposal_page(self.visit(request), proposal)
        if proposal.approving is not None and (run := planner.run_of(proposal.approving)):
            page.goto = address(cluster, f"plans/{run}")
        return page

    # Changes

    async def form(self, request: Request) -> Form:
        """Refused in a dashboard that only shows."""
        if not self.changes:
            raise Refused(
                "This dashboard is read-only.",
                remedy="To change clusters here, start it with --allow-changes.",
                code="REF-050",
            )
        if int(request.headers.get("content-length", LARGEST_FORM + 1)) > LARGEST_FORM:
            raise SpecError("This is too large for a form.")
        text = (await request.body()).decode("ascii", "replace")
        return dict(parse_qsl(text, keep_blank_values=True))

    async def once(self, change: FormHandler, request: Request, form: Form) -> str | Page:
        """Carry out a form, or return the result that it had when it was first sent.

        Each form of a page has its own word in the field `once`. A program may leave that out."""
        if "once" not in form:
            return await change(request, form)
        sent = str(request.url), hashlib.sha256(await request.body()).digest()
        if sent not in self.results:
            self.results[sent] = asyncio.ensure_future(change(request, form))
            for oldest in list(self.results)[:-MOST_RESULTS]:
                del self.results[oldest]
        return await asyncio.shield(self.results[sent])

    def changing(self, change: FormHandler) -> Callable[[Request], Awaitable[Response]]:
        """Answer with the page that `change` returns, or with a redirect to its address."""

        async def answer(request: Request) -> Response:
            try:
                page = await self.once(change, request, await self.form(request))
            except Exception as error:
                page = self.error_page(request, error)
                if isinstance(error, Refused) and not self.changes:
                    page.status = 403
            if isinstance(page, str):
                return RedirectResponse(page, 303)
            return HTMLResponse(whole_page(page, self.frame(request)), page.status)

        return answer

    async def approve(self, request: Request, form: Form) -> str:
        cluster, action = self.cluster(request), read_action(form)
        if action.restores and form.get("name") != cluster.name:
            raise Refused(
                f"{cluster.name} was not restored.",
                why="The name that was typed is not the name of this cluster.",
                code="REF-001",
            )
        if action == CANCEL_RESTORE:  # a repair may still ask whether to finish that restore
            decline_question(cluster)
        run = await self.planners[cluster.slug].approve(action, str(form.get("approve", "")))
        return address(cluster, f"plans/{run}") if run else plan_address(cluster, action)

    async def repair(self, request: Request, form: Form) -> str:
        start_or_answer(cluster := self.cluster(request), form)
        return address(cluster, "repair")

    async def save_backup(self, request: Request, form: Form) -> str:
        return await save_backup(self.cluster(request))

    async def change_key(self, request: Request, form: Form) -> str | Page:
        return await change_key(self.visit(request), form)

    async def undo(self, request: Request, form: Form) -> Page:
        return await carry_out(self.visit(request), form)

    async def stop_run(self, request: Request, form: Form) -> str:
        cluster, run = self.cluster(request), request.path_params["run"]
        if cluster.root is not None:
            request_stop(cluster.root, run)
        return address(cluster, f"plans/{run}")


async def serve(dashboard: Dashboard, port: int, ready: Callable[[], None]) -> None:
    """Until SIGINT or SIGTERM. SpecError if the port is in use."""
    config = uvicorn.Config(
        dashboard.application(),
        host="127.0.0.1",
        port=port,
        http=LocalProtocol,
        access_log=False,
        log_level="critical",
        timeout_graceful_shutdown=1,
        limit_concurrency=200,
        lifespan="off",
        ws="none",
        server_header=False,
        # Another user of the machine could name the user of the browser in X-Forwarded-For.
        proxy_headers=False,
    )
    for each in dashboard.clusters:
        each.start()
    server = uvicorn.Server(config)
    telling = asyncio.create_task(tell_when_started(server, ready))
    try:
        await server.serve()
    except SystemExit:
        raise SpecError(
            f"The dashboard cannot listen on 127.0.0.1:{port}.",
            why="Another program uses this port.",
            remedy="Choose another one with --port.",
        ) from None
    finally:
        telling.cancel()
        for planner in dashboard.planners.values():
            await planner.stop()
        for each in dashboard.clusters:
            await each.stop()


async def tell_when_started(server: uvicorn.Server, ready: Callable[[], None]) -> None:
    while not server.started:
        await asyncio.sleep(0.01)
    ready()
