"""Reads of a whole stream."""

import asyncio
import math
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from varve._fetcher import Fetcher
from varve._transport import POLL, Transport, ignore_result
from varve.errors import DeadlineExceeded
from varve.records import Record
from varve.v1.stream_pb2 import ReadRequest, ReadResponse
from varve.v1.whole_stream_pb2 import FetchRequest, FetchResponse


@dataclass
class Place:
    """The next record of a shard."""

    lineage: int
    offset: int


def format_cursor(incarnation: int, places: Mapping[int, Place]) -> str:
    entries = (places.get(shard) for shard in range(max(places, default=0) + 1))
    return f"{incarnation}:" + ",".join(f"{p.lineage}.{p.offset}" if p else "" for p in entries)


async def _read_shard(transport: Transport, request: ReadRequest, shard: int | None) -> ReadResponse:
    """Reads one page. Unlike Fetch, this call takes an offset and a limit."""
    request.shard = shard or 0
    request.allow_gaps = request.stop_at_transaction = request.stop_in_gap = True
    page = await transport.call("StreamService/Read", request, ReadResponse, "reads")
    if shard is None and page.shards > 1:
        raise ValueError(f"stream {request.stream} has {page.shards} shards, each with its own offsets: give a shard")
    return page


async def read_backwards(transport: Transport, stream: str, shard: int | None, before: int | None, limit: int) -> list[Record]:
    page = await _read_shard(transport, ReadRequest(stream=stream, from_tail=True, max_records=0), shard)
    request = ReadRequest(stream=stream, incarnation=page.incarnation, lineage=page.lineage, clamp=True)
    end, width = page.offset if before is None else min(before, page.offset), limit
    found: list[Record] = []
    while len(found) < limit and end > page.start_offset:
        request.offset = begin = max(page.start_offset, end - width)
        newest: deque[Record] = deque(maxlen=limit - len(found))
        while request.offset < end:
            request.max_records = end - request.offset
            page = await _read_shard(transport, request, shard)
            newest.extend(Record(message, page.shard, stream) for message in page.records if message.offset < end)
            if page.next_offset <= request.offset:  # An open transaction holds back the rest.
                break
            request.offset = page.next_offset
        found += reversed(newest)
        end, width = begin, 2 * width  # Compaction and aborted transactions leave offsets without records.
    return found


class Reader:
    """Iterates over records. Those of a shard are in order, and it continues by itself after a failover."""

    def __init__(
        self, transport: Transport, request: FetchRequest, follow: bool, offset: int | None = None, limit: int | None = None
    ) -> None:
        self._transport, self._offset, self._shards = transport, offset, list(request.shards)
        self._left = math.inf if limit is None else limit
        self._loop: asyncio.AbstractEventLoop | None = None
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
        if self._left and (record := next(self._records, None)):
            self._left -= 1
            return record
        return None

    async def _seek(self) -> FetchResponse:
        """Reads the first page from the offset. The next ones follow from its cursor."""
        limit = None if self._left == math.inf else int(self._left)
        request = ReadRequest(stream=self._request.stream, offset=self._offset, max_records=limit)
        page = await _read_shard(self._transport, request, self._shards[0] if self._shards else None)
        cursor = format_cursor(page.incarnation, {page.shard: Place(page.lineage, page.next_offset)})
        return FetchResponse(pages=[page], cursor=cursor)

    async def _fetch(self, wait: float) -> FetchResponse:
        if self._offset is not None and not self._request.cursor:
            return await self._seek()
        self._request.wait.seconds = int(wait)
        return await self._fetcher.fetch(self._request)

    async def _fill(self) -> bool:
        """Gets the next response, unless the read has ended. If it is cancelled, the position stays."""
        if self._ended or not self._left and self._incarnation:
            return False
        if self._loop is not asyncio.get_running_loop():  # The requests of another loop or process never finish here.
            self._loop, self._fetcher, self._ahead = asyncio.get_running_loop(), Fetcher(self._transport), None
        ahead, self._ahead = self._ahead, None
        try:
            response = await (ahead or self._fetch(POLL if self._follow and self._incarnation else 0))
        except DeadlineExceeded:
            if not self._follow or not (self._incarnation or self._request.HasField("reader")):
                raise
            return True
        self._request.cursor = response.cursor
        incarnation, entries = response.cursor.split(":")
        self._incarnation = int(incarnation)
        self._places = {shard: Place(*map(int, entry.split("."))) for shard, entry in enumerate(entries.split(",")) if entry}
        self._ended = response.closed if self._follow else response.caught_up or self._finish_shards(response)
        if not (response.caught_up or self._ended) and sum(len(page.records) for page in response.pages) < self._left:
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
        shards = self._shards or range(count)
        left = [shard for shard in shards if shard not in self._ends or self._places[shard].offset < self._ends[shard]]
        if len(left) < count:  # Until a page has told the number of shards, the broker must look for new ones.
            self._request.shards[:] = left
        return not left

    def _walk(self, response: FetchResponse) -> Iterator[Record]:
        stream = self._request.stream
        for page in response.pages:
            shard, place = page.shard, self._places[page.shard]
            for message in page.records:
                place.offset = message.offset + 1
                yield Record(message, shard, stream)
            place.offset = page.next_offset
