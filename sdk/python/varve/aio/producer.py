"""Idempotent appends."""

import asyncio
import threading
import time
from collections import deque
from datetime import datetime
from functools import lru_cache
from typing import Literal, TypedDict

from varve import errors
from varve._transport import Binding, Transport, cancel, log
from varve.records import Headers, Key, Seconds, encode
from varve.v1 import record_pb2
from varve.v1.whole_stream_pb2 import ProduceRequest, ProduceResponse

_BATCH_BYTES = 1_000_000  # nginx takes bodies of up to 1 MiB by default.
_RECORD_OVERHEAD = 64


class AppendOptions(TypedDict, total=False):
    shard: int | None
    fence_token: str | None
    ack: Literal["quorum", "archive"]


def new_request(
    stream: str, expected_offset: int | None, shard: int | None = None, fence_token: str | None = None, ack: str = "quorum"
) -> ProduceRequest:
    return ProduceRequest(
        stream=stream, expected_offset=expected_offset, shard=shard, fence_token=fence_token, ack=f"ACK_{ack.upper()}"
    )


@lru_cache(maxsize=4096)
def _field_prefix(size: int) -> bytes:
    """Returns the protobuf tag and length that precede a record in a request."""
    prefix = [ProduceRequest.RECORDS_FIELD_NUMBER << 3 | 2]
    while size > 0x7F:
        prefix.append(size & 0x7F | 0x80)
        size >>= 7
    return bytes([*prefix, size])


async def produce(transport: Transport, request: ProduceRequest, binding: Binding, encoded: bytes = b"") -> ProduceResponse:
    """Sends records under one of the idle producers. After an unknown outcome, that producer is not used again."""
    method, idle, shards = "WholeStreamService/Produce", binding.producers, binding.shards
    if idle:
        request.producer, received = idle.pop()
    else:
        opened = await transport.call(method, ProduceRequest(stream=request.stream), ProduceResponse, "reads")
        request.producer, received = opened.producer, time.time()
    # A monotonic clock would miss the time for which the machine was suspended.
    request.idle.FromMicroseconds(max(0, int((time.time() - received) * 1e6)))
    try:
        response = await transport.call(method, request, ProduceResponse, "idempotent", encoded=encoded)
    except errors.Error as error:
        if isinstance(error, (errors.NotFound, errors.Rewound)):
            idle.clear()
            binding.shards = 0
        elif error.detail.reason and not error.may_have_applied and shards == binding.shards:
            idle.append((request.producer, received))
        raise
    if response.shards > binding.shards:  # The others would send keys back to their old shards.
        idle.clear()
        binding.shards = response.shards
    if response.shards == binding.shards:
        idle.append((response.producer, time.time()))
    return response


class Producer:
    """Appends records in the background, once and in order.

    After a failure it stores nothing more, so that no shard has a gap, and all its methods raise that error.
    """

    def __init__(self, transport: Transport, template: ProduceRequest, max_buffered: int) -> None:
        self._transport, self._template, self._max_buffered = transport, template, max_buffered
        self._binding = Binding()
        self._task: asyncio.Task[None] | None = None
        self._progress = asyncio.Event()
        # The blocking client adds records from its own threads. The loop never takes their lock, because a signal
        # handler may wait for the loop while its thread holds it.
        self._senders = threading.RLock()
        self._queue: deque[tuple[bytes, int]] = deque()  # Each with the bytes accepted up to its end.
        self._accepted = self._stored = 0
        self._sending = self._closed = False
        self._error: errors.Error | None = None

    async def send(
        self, value: object, *, key: Key | None = None, headers: Headers | None = None, delay: Seconds | datetime | None = None
    ) -> None:
        """Queues a record, and then waits while the buffer is full."""
        if (needed := self._add(encode(value, key, headers, delay), asyncio.get_running_loop())) > self._stored:
            await self._await_stored(needed)

    async def flush(self) -> None:
        """Waits until the records that were sent so far are stored."""
        await self._await_stored(self._accepted)

    async def close(self) -> None:
        """Refuses further records, and flushes."""
        self._closed = True
        try:
            await self.flush()
        finally:
            await cancel(self._task)

    async def __aenter__(self) -> "Producer":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _add(self, record: record_pb2.Record, loop: asyncio.AbstractEventLoop) -> int:
        """Returns how many bytes must be stored before the caller may go on."""
        if self._error or self._closed:
            raise self._error or errors.Error("the producer is closed")
        data = record.SerializeToString()
        field = _field_prefix(len(data)) + data
        with self._senders:
            end = self._accepted + len(data) + _RECORD_OVERHEAD
            self._queue.append((field, end))
            self._accepted = end
        if self._closed:
            raise errors.Error("the producer was closed during the call", may_have_applied=True)
        if not self._sending:
            self._sending = True
            loop.call_soon_threadsafe(self._start)
        return end - self._max_buffered

    async def _await_stored(self, end: int) -> None:
        while self._stored < end:
            if self._error:
                raise self._error
            self._start()
            self._progress.clear()
            await self._progress.wait()

    def _start(self) -> None:
        if not self._error and (not self._task or self._task.done()):
            self._task = asyncio.create_task(self._run())

    def _has_more(self) -> bool:
        self._sending = False  # A record that is added after the next line starts the sender again.
        return bool(self._queue)

    async def _run(self) -> None:
        try:
            while self._has_more():
                record, end = self._queue.popleft()
                records = [record]
                while self._queue and self._queue[0][1] - self._stored <= _BATCH_BYTES:
                    record, end = self._queue.popleft()
                    records.append(record)
                await produce(self._transport, self._template, self._binding, b"".join(records))
                self._stored = end
                # The next request leaves first, so that the broker works while the application fills the buffer.
                asyncio.get_running_loop().call_later(0.002, self._progress.set)
        except errors.Error as error:
            error.may_have_applied |= self._stored > 0  # The caller cannot tell which of its records were in this batch.
            self._error = error
        except BaseException as error:
            self._error = errors.Error(f"the producer was interrupted: {error!r}", may_have_applied=True)
            raise
        finally:
            self._progress.set()
            if self._error:
                self._queue.clear()
                log.warning("the producer of %s has dropped its records: %s", self._template.stream, self._error)
