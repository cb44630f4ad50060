"""Reads of a whole stream."""

import asyncio
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from varve._fetcher import Fetcher
from varve._transport import POLL, Transport, ignore_result
from varve.errors import DeadlineExceeded
from varve.records import Record
from varve.v1.whole_stream_pb2 import FetchRequest, FetchResponse


@dataclass
class Place:
    """The next record of a shard."""

    lineage: int
    offset: int


def format_cursor(incarnation: int, places: Mapping[int, Place]) -> str:
    entries = (places.get(shard) for shard in range(max(places, default=0) + 1))
    return f"{incarnation}:" + ",".join(f"{p.lineage}.{p.offset}" if p else "" for p in entries)


class Reader:
    """Iterates over records. Those of a shard are in order, and it continues by itself after a failover."""

    def __init__(self, transport: Transport, request: FetchRequest, follow: bool) -> None:
        self._fetcher, self._request, self._follow = Fetcher(transport), request, follow
        self._records: Iterator[Record] = iter(())
        self._incarnation = 0
        self._places: dict[int, Place] = {}
        self._ends: dict[int, int] = {}  # Where each shard's committed records ended when the read first learned that.
        self._ended = False
        self._ahead: asyncio.Task[FetchResponse] | None = None

    @property
    def cursor(self) -> str | None:
        """The position after the last record that was returned. Store it to continue later."""
        return format_cursor(self._incarnation, self._places) if self._incarnation else self._request.cursor or None

    async def open(self) -> None:
        """Fixes the start now. Otherwise "latest" means the moment of the first iteration."""
        if not self._incarnation:
            await self._fill()

    def __aiter__(self) -> "Reader":
        return self

    async def __anext__(self) -> Record:
        while not (record := self._take()):
            if not await self._fill():
                raise StopAsyncIteration
        return record

    def _take(self) -> Record | None:
        return next(self._records, None)

    async def _fetch(self, wait: float) -> FetchResponse:
        self._request.wait.seconds = int(wait)
        return await self._fetcher.fetch(self._request)

    async def _fill(self) -> bool:
        """Gets the next response, unless the read has ended. If it is cancelled, the position stays."""
        if self._ended:
            return False
        ahead, self._ahead = self._ahead, None
        try:
            response = await (ahead or self._fetch(POLL if self._follow and self._incarnation else 0))
        except DeadlineExceeded:
            if not self._follow or not (self._incarnation or self._request.shards):  # Only a group names shards.
                raise
            return True
        self._request.cursor = response.cursor
        incarnation, entries = response.cursor.split(":")
        self._incarnation = int(incarnation)
        self._places = {shard: Place(*map(int, entry.split("."))) for shard, entry in enumerate(entries.split(",")) if entry}
        self._ended = response.closed if self._follow else response.caught_up or self._finish_shards(response)
        if not (response.caught_up or self._ended):
            self._ahead = asyncio.create_task(self._fetch(0))
            self._ahead.add_done_callback(ignore_result)  # The caller may stop reading.
        for page in response.pages:
            self._places[page.shard].offset = page.offset
        self._records = self._walk(response)
        return True

    def _finish_shards(self, response: FetchResponse) -> bool:
        """Stops asking for the shards that are at their ends, and reports whether all are.

        While transactions overlap, the broker never calls a shard caught up.
        """
        count = response.cursor.count(",") + 1
        for page in response.pages:
            count = max(count, page.shards)
            if page.HasField("tail"):
                self._ends.setdefault(page.shard, page.tail - page.hidden_at_tail)
        left = [shard for shard in range(count) if shard not in self._ends or self._places[shard].offset < self._ends[shard]]
        if len(left) < count:  # Until a page has told the number of shards, the broker must look for new ones.
            self._request.shards[:] = left
        return not left

    def _walk(self, response: FetchResponse) -> Iterator[Record]:
        for page in response.pages:
            shard, place = page.shard, self._places[page.shard]
            for message in page.records:
                place.offset = message.offset + 1
                yield Record(message, shard)
            place.offset = page.next_offset
