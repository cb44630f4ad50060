"""Chooses the brokers that a reader's requests go to."""

import asyncio
import time
from typing import NamedTuple

from google.protobuf.message import DecodeError

from varve import errors
from varve._leader import Leader
from varve._progress import Limit
from varve._transport import Transport, ignore_result, log
from varve.v1.whole_stream_pb2 import FetchRequest, FetchResponse

_METHOD = "WholeStreamService/Fetch"
_MAX_PARTS = 4
_SPLIT_TIME = 1.0  # How long the shards that are in no part wait for their turn.
_ATTEMPT_TIME = 5.0


class _Part(NamedTuple):
    """Shards that have more records at one broker. Without a leader, that is one of the client's servers."""

    leader: Leader | None
    shards: set[int]


class Fetcher:
    """Sends a request for all shards to their leader if they have only one, and otherwise to the client's servers.

    If the response was relayed and more records follow, the read is split for a while into one part for each broker.
    Only the requests for all shards wait, retry, report errors and find new shards.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._leader: Leader | None = None
        self._ready: list[_Part] = []
        self._running: dict[asyncio.Task[FetchResponse | None], _Part] = {}
        self._split_until = 0.0

    async def fetch(self, request: FetchRequest) -> FetchResponse:
        """Returns records that follow the request's cursor. Calls must not overlap."""
        await self._start_parts(request)
        while self._running:
            await asyncio.wait(self._running, return_when=asyncio.FIRST_COMPLETED)
            task = next(task for task in self._running if task.done())
            leader, shards = self._running.pop(task)
            if response := task.result():
                self._ready = [_Part(leader, _behind(response))]
                response.cursor = _merge(request.cursor, response.cursor, shards)
                response.caught_up = response.closed = False
                return response
        return await self._fetch_all(request)

    async def _start_parts(self, request: FetchRequest) -> None:
        ready, self._ready = self._ready, []
        if time.monotonic() >= self._split_until:
            return
        # A split begins only if no part has to be left out.
        if len(ready) > 1 and not all(await asyncio.gather(*(p.leader.reachable() for p in ready if p.leader))):
            return
        for leader, shards in ready:
            if shards := shards.intersection(request.shards or shards):
                part = FetchRequest(stream=request.stream, cursor=request.cursor, shards=shards, clamp=request.clamp)
                if request.HasField("reader"):
                    part.reader.CopyFrom(request.reader)
                task = asyncio.create_task(self._attempt(leader, part))
                task.add_done_callback(ignore_result)  # The caller may stop reading.
                self._running[task] = _Part(leader, shards)

    async def _fetch_all(self, request: FetchRequest) -> FetchResponse:
        response = await self._attempt(self._leader, request) if self._leader else None
        if not response:
            self._leader, wait = None, request.wait.seconds
            transport = self._transport.within() if wait else self._transport
            response = await transport.call(_METHOD, request, FetchResponse, "reads", wait=wait)
        rest = _behind(response)
        parts: list[_Part] = []
        for relayed in response.relayed:
            leader = self._transport.connection.leader(relayed)
            if len(relayed.shards) == (len(request.shards) or response.cursor.count(",") + 1):
                self._leader = leader
            elif leader and (shards := rest.intersection(relayed.shards)) and len(parts) < _MAX_PARTS - 1:
                parts.append(_Part(leader, shards))
                rest -= shards
        if parts:
            self._ready, self._split_until = [*parts, _Part(self._leader, rest)], time.monotonic() + _SPLIT_TIME
        return response

    async def _attempt(self, leader: Leader | None, request: FetchRequest) -> FetchResponse | None:
        """Sends a request once, and returns None after any failure."""
        if leader and not await leader.reachable():
            return None
        patience = min(_ATTEMPT_TIME, self._transport.timeout / 3)
        limit = Limit(patience + request.wait.seconds, patience)
        try:
            body = await self._transport.connection.post(_METHOD, request.SerializeToString(), limit, leader)
            response = FetchResponse.FromString(body)
        except (errors.Error, asyncio.TimeoutError, DecodeError) as e:
            log.debug("a direct read failed: %r", e)
            if leader and not (isinstance(e, errors.Error) and e.detail.reason):
                leader.note(False)
                self._transport.connection.avoid(leader.url)
            return None
        if leader:
            leader.note(True)
        return response


def _behind(response: FetchResponse) -> set[int]:
    """Returns the shards that have more records which no transaction holds back."""
    return {
        page.shard
        for page in response.pages
        if not page.HasField("tail") or page.next_offset + max(page.hidden_at_tail, page.unstable_at_tail) < page.tail
    }


def _merge(cursor: str, newer: str, shards: set[int]) -> str:
    """Takes the positions of some shards from a newer cursor. The incarnation goes with the first position."""
    entries = newer.split(",")
    return ",".join(entries[shard] if shard in shards else entry for shard, entry in enumerate(cursor.split(",")))
