"""Unary Connect calls to any broker, with retries."""

import asyncio
import base64
import inspect
import json
import logging
import math
import os
import random
import ssl
import time
from collections import OrderedDict, defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Hashable, Sequence
from contextlib import asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any, Literal, TypeVar

import aiohttp
from google.protobuf.message import DecodeError, Message

from varve import errors
from varve._leader import Leader, broker_url
from varve._process import track
from varve._progress import Limit
from varve.records import Serializer, to_seconds
from varve.v1.error_pb2 import ErrorDetail
from varve.v1.whole_stream_pb2 import RelayedShards

M = TypeVar("M", bound=Message)
Token = str | Callable[[], str | Awaitable[str]] | None
Authorities = str | os.PathLike[str] | ssl.SSLContext | None

log = logging.getLogger("varve")

POLL = 10.0  # The longest wait at a broker. Only its answer shows that the connection still works.
STREAM_POLL = 1.0  # How often a worker or a group looks for a stream that does not exist yet.
_FIRST_PATIENCE = 10.0  # How long a broker may be silent before a call that is safe to repeat tries the next.
_IDLE_TIME = 4.0  # How long an unused connection is kept. Those that went silent with an attempt are gone before its retry.
_MAX_BINDINGS = 10_000
_MAX_LEADERS = 256
_SLOTS = 32  # So many calls of one method run at once, each with a connection.
_SLOT_TIME = 0.05  # A call that takes longer no longer counts, so it cannot hold up the others.


def full_name(name: str) -> str:
    return name if "/" in name else f"default/{name}"


@dataclass
class Binding:
    """What a client remembers of a stream between calls."""

    table: tuple[int, int] | None = None  # Its incarnation and its number of shards.
    producers: list[tuple[str, float]] = field(default_factory=list)  # Those that no call is using, and when each was received.
    shards: int = 0  # The number that they divide records by.


@dataclass
class _Local:
    """The part of a connection that belongs to one event loop."""

    closer: AsyncGenerator[None, None]
    session: aiohttp.ClientSession | None = None
    refreshing: asyncio.Lock = field(default_factory=asyncio.Lock)
    leaders: dict[tuple[str, str, str], Leader] = field(default_factory=dict)
    batches: dict[Hashable, Any] = field(default_factory=dict)  # The newest unanswered batch of each lane.
    slots: dict[str, asyncio.Semaphore] = field(default_factory=lambda: defaultdict(lambda: asyncio.Semaphore(_SLOTS)))

    async def close(self) -> None:
        await cancel(*(leader.probe for leader in self.leaders.values()))
        if self.session:
            await self.session.close()


class Connection:
    """The sockets and the state that the views of one client share."""

    def __init__(
        self,
        servers: str | Sequence[str],
        token: Token,
        ca: Authorities,
        serializer: Serializer | None,
        at_loop_end: Callable[["Connection"], Awaitable[None]],
    ) -> None:
        addresses = [a.strip().rstrip("/") for a in (servers.split(",") if isinstance(servers, str) else servers)]
        if not addresses or not all(addresses):
            raise ValueError("give the address of at least one broker, such as localhost:4400")
        scheme = "https://" if ca or any(a.startswith("https:") for a in addresses) else "http://"
        self.urls = [a if "://" in a else scheme + a for a in addresses]
        self.turn = random.randrange(len(self.urls))
        self.token_source = token if callable(token) else None
        self.token = None if callable(token) else token
        self.serializer, self._at_loop_end = serializer, at_loop_end
        self._ssl = ca if ca is None or isinstance(ca, ssl.SSLContext) else ssl.create_default_context(cafile=ca)
        self._closed = False
        track(self)

    def _reset(self) -> None:
        # If two processes shared a producer or a request id, the writes of one would be discarded as duplicates.
        self.request_ids: list[tuple[str, int]] = []  # For tables: those not in use, each with its last sequence.
        self._bindings: OrderedDict[str, Binding] = OrderedDict()
        self._locals: dict[asyncio.AbstractEventLoop, _Local] = {}

    def local(self) -> _Local:
        """Returns the state of the running loop, which is closed when that loop ends."""
        loop = asyncio.get_running_loop()
        if loop not in self._locals:
            for other in list(self._locals):
                if other.is_closed():
                    self._locals.pop(other, None)
            self._locals[loop] = _Local(self._close_with(loop))
            with suppress(StopIteration):
                self._locals[loop].closer.asend(None).send(None)
        return self._locals[loop]

    async def _close_with(self, loop: asyncio.AbstractEventLoop) -> AsyncGenerator[None, None]:
        """A loop has no hook for its end, but asyncio.run closes the started generators after it has cancelled all tasks."""
        try:
            yield
        finally:
            await self._at_loop_end(self)
            if local := self._locals.pop(loop, None):
                await local.close()

    def binding(self, stream: str) -> Binding:
        binding = self._bindings[stream] = self._bindings.pop(stream, Binding())
        if len(self._bindings) > _MAX_BINDINGS:
            self._bindings.popitem(last=False)
        return binding

    def forget(self, stream: str) -> None:
        self._bindings.pop(stream, None)

    def leader(self, relayed: RelayedShards) -> Leader | None:
        if not (url := broker_url(relayed.address, self.urls)):
            return None
        leaders = self.local().leaders
        if len(leaders) > _MAX_LEADERS:
            leaders.clear()
        key = url, relayed.cluster, relayed.broker
        return leaders.setdefault(key, Leader(self._open_session, *key))

    async def _current_token(self) -> str | None:
        async with self.local().refreshing:
            if self.token is None and self.token_source:
                try:
                    token = await asyncio.to_thread(self.token_source)
                    self.token = token if not inspect.isawaitable(token) else await token
                except Exception as e:
                    raise errors.Unavailable(f"the token function failed: {e!r}") from e
            return self.token

    def _open_session(self) -> aiohttp.ClientSession:
        if self._closed:
            raise errors.Error("the client is closed")
        local = self.local()
        if not local.session:
            connector = aiohttp.TCPConnector(limit=0, ssl=self._ssl or True, keepalive_timeout=_IDLE_TIME)
            local.session = aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(sock_connect=5))
        return local.session

    @asynccontextmanager
    async def slot(self, method: str) -> AsyncIterator[None]:
        """Makes a burst of calls share a few connections."""
        self._open_session()
        slots = self.local().slots[method]
        await slots.acquire()

        def release() -> None:
            if not timer.cancelled():
                timer.cancel()
                slots.release()

        timer = asyncio.get_running_loop().call_later(_SLOT_TIME, release)
        try:
            yield
        finally:
            release()

    def avoid(self, url: str) -> None:
        """Turns to the next server if calls go to one that has just failed."""
        if self.urls[self.turn % len(self.urls)] == url:
            self.turn += 1

    async def post(self, method: str, body: bytes, limit: Limit, leader: Leader | None = None) -> bytes:
        """Sends a request once."""
        return await limit.wait(self._post(method, body, limit, leader))

    async def _post(self, method: str, body: bytes, limit: Limit, leader: Leader | None) -> bytes:
        session = self._open_session()
        headers = {"Content-Type": "application/proto", "Accept-Encoding": "identity", "Content-Length": str(len(body))}
        if token := await self._current_token():
            headers["Authorization"] = f"Bearer {token.strip()}"
        url = self.urls[self.turn % len(self.urls)]
        if leader:
            url, headers["Varve-Cluster"] = leader.url, leader.cluster
        data = limit.watched(body)
        try:
            async with session.post(f"{url}/varve.v1.{method}", data=data, headers=headers, allow_redirects=False) as r:
                chunks = []
                async for chunk in r.content.iter_any():
                    chunks.append(chunk)
                    limit.moved()
                answer = b"".join(chunks)
        except (aiohttp.ClientConnectorCertificateError, aiohttp.InvalidURL) as e:
            raise errors.Error(f"{url}: {e}; check the address, and give the cluster's ca.crt as ca") from e
        except (aiohttp.ClientError, OSError) as e:
            unsent = isinstance(e, (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError))
            raise errors.Unavailable(f"{url}: {e}", may_have_applied=not unsent) from e
        if r.status == 200 and r.content_type == "application/proto":
            return answer
        if r.status == 401 and self.token_source and self.token == token:
            self.token = None
        raise _error_of(url, r.status, answer)

    async def close(self) -> None:
        self._closed = True
        if local := self._locals.pop(asyncio.get_running_loop(), None):
            await local.close()
            await local.closer.aclose()


def _error_of(url: str, status: int, body: bytes) -> errors.Error:
    try:
        return errors.from_detail(ErrorDetail.FromString(base64.b64decode(json.loads(body)["details"][0]["value"] + "==")))
    except (ValueError, LookupError, TypeError, DecodeError):
        message = f"{url} answered {status}: {body[:200].decode(errors='replace').strip()}"
    if status == 404:
        return errors.Error(f"{message}; the server does not have this call: check the address, or upgrade the server")
    if status == 413:
        return errors.InvalidArgument(f"a proxy at {url} refused the request's size: raise client_max_body_size in nginx")
    if status >= 500 or status in (408, 429, 499) or status < 300:
        return errors.Unavailable(message, may_have_applied=True)
    return {401: errors.Unauthenticated, 403: errors.PermissionDenied}.get(status, errors.Error)(message)


@dataclass(frozen=True)
class Transport:
    """A connection with a time limit for each call."""

    connection: Connection
    timeout: float

    def within(self, timeout: float = math.inf) -> "Transport":
        return Transport(self.connection, timeout)

    async def call(
        self,
        method: str,
        request: Message,
        response: type[M],
        effect: Literal["reads", "idempotent", "once"],
        *,
        wait: float = 0,
        lease: float = 0,
        encoded: bytes = b"",
        check: Callable[[M], None] | None = None,
        retry: bool = True,
    ) -> M:
        """Calls until it succeeds, or may not be repeated.

        `encoded` has further fields of the request. `check` raises an error that a response carries.
        For the time of a `lease`, attempts and pauses are short enough to try several brokers before it ends.
        """
        body, deadline = request.SerializeToString() + encoded, time.monotonic() + self.timeout + wait
        patience = math.inf if effect == "once" else min(_FIRST_PATIENCE, self.timeout / 3)
        pause, unknown, refreshed = 0.05, False, False
        lease_end = time.monotonic() + lease
        while True:
            turn, longest = self.connection.turn, max(lease / 6, 1) if time.monotonic() < lease_end else math.inf
            try:
                async with nullcontext() if wait else self.connection.slot(method):
                    turn, limit = self.connection.turn, min(deadline - time.monotonic(), patience + wait, longest)
                    answer = response.FromString(await self.connection.post(method, body, Limit(limit, patience)))
                if check:
                    check(answer)
                return answer
            except errors.Error as e:
                error = e
            except (asyncio.TimeoutError, DecodeError):
                error = errors.Unavailable("no complete answer came", may_have_applied=True)
                patience = min(2 * patience, 60)
            error.may_have_applied = unknown = effect != "reads" and (unknown or error.may_have_applied)
            refresh: bool = isinstance(error, errors.Unauthenticated) and bool(self.connection.token_source) and not refreshed
            refreshed = refresh
            temporary = error.detail.retryable if error.detail.reason else isinstance(error, errors.Unavailable)
            if temporary and not isinstance(error, errors.Throttled):
                self.connection.turn = max(self.connection.turn, turn + 1)
            if not retry or not (temporary or refresh) or unknown and effect == "once":
                raise error
            delay = max(pause * random.uniform(0.5, 1.5), to_seconds(error.detail.throttled.retry_after))
            if time.monotonic() + delay >= deadline:
                raise errors.DeadlineExceeded(f"{method} timed out: {error}", may_have_applied=unknown) from error
            log.log(logging.WARNING if pause >= 2 else logging.DEBUG, "%s failed, and is retried: %s", method, error)
            await asyncio.sleep(delay)
            pause = min(2 * pause, 2, longest / 4)


def ignore_result(task: asyncio.Future[Any]) -> None:
    """Keeps asyncio from logging an error that nobody waits for any more."""
    if not task.cancelled():
        task.exception()


async def cancel(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancels tasks, and waits until they have ended."""
    started = [task for task in tasks if task]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)
