"""Idempotent appends."""

import asyncio
import logging
import multiprocessing.util
import os
import sys
import threading
import time
from collections import deque
from contextlib import suppress
from datetime import datetime
from functools import cache, lru_cache
from typing import Literal, TypedDict

from varve import errors
from varve._process import new_loop, track, tracked
from varve._transport import Binding, Connection, Transport, cancel, log
from varve.records import Headers, Key, NewRecord, Record, Seconds, encode
from varve.v1.whole_stream_pb2 import ProduceRequest, ProduceResponse

_BATCH_BYTES = 1_000_000  # nginx takes bodies of up to 1 MiB by default.
_RECORD_OVERHEAD = 64
_PAUSE = 0.25
_RECOUNT_AFTER = 60  # After so many seconds of silence, a producer asks whether its stream has gained shards.

_busy: set["Producer"] = set()  # Keeps the producers that have records from being garbage collected.
_unreported: set["Producer"] = set()  # Those that have dropped records, and have not raised that to the program.


class AppendOptions(TypedDict, total=False):
    shard: int | None
    fence_token: str | None
    ack: Literal["quorum", "archive"]
    compression: Literal["zstd"] | None
    incarnation: int | None
    """The append fails unless the stream has this incarnation, so it never creates the stream."""


def new_request(
    stream: str,
    expected_offset: int | None,
    shard: int | None = None,
    fence_token: str | None = None,
    ack: str = "quorum",
    compression: str | None = None,
    incarnation: int | None = None,
) -> ProduceRequest:
    if incarnation is not None and incarnation <= 0:
        raise ValueError(f"incarnation is {incarnation}: pass that of a position, a feed's source or `info()`")
    if compression not in ("zstd", None):
        raise ValueError(f'compression is {compression!r}: use "zstd" or None')
    ack, compress = f"ACK_{ack.upper()}", bool(compression)
    return ProduceRequest(
        stream=stream,
        incarnation=incarnation,
        expected_offset=expected_offset,
        shard=shard,
        fence_token=fence_token,
        ack=ack,
        compress=compress,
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
    """Sends records under one of the idle producers. After an unknown outcome, that producer is not used again.

    A request that was passed before keeps its producer, and is therefore a retry.
    """
    method, idle, shards = "WholeStreamService/Produce", binding.producers, binding.shards
    if not request.producer and idle and time.time() - idle[-1][1] > _RECOUNT_AFTER:
        await produce(transport, ProduceRequest(stream=request.stream, producer=idle.pop()[0]), binding)
        shards = binding.shards
    if request.producer:
        received = time.time()
    elif idle:
        request.producer, received = idle.pop()
    else:
        opening = ProduceRequest(stream=request.stream, incarnation=request.incarnation or None)
        opened = await transport.call(method, opening, ProduceResponse, "reads")
        request.producer, received = opened.producer, time.time()
    if not request.HasField("idle"):  # A monotonic clock would miss the time for which the machine was suspended.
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
    """Appends records in the background, once and in order, and retries for as long as an outage lasts.

    A call that waits raises `DeadlineExceeded` if nothing is stored during the client's timeout. Only `close` then gives up
    the records. After a permanent failure it stores nothing more, so that no shard has a gap, and its methods raise that error.
    """

    def __init__(self, transport: Transport, template: ProduceRequest, max_buffered: int) -> None:
        self._transport, self._template, self._max_buffered = transport, template, max_buffered
        self._closed = False
        track(self)

    def _reset(self) -> None:
        """A forked child begins without records, because its parent stores them."""
        _unreported.discard(self)
        self._binding = Binding()
        self._task: asyncio.Task[None] | None = None
        self._task_lock = threading.Lock()  # Loops on several threads may share the producer. Only one of them sends.
        self._last_loop: asyncio.AbstractEventLoop | None = None  # The loop of the latest record.
        self._waiters: set[asyncio.Future[None]] = set()
        # The blocking client adds records from its own threads. The loop never takes their lock, because a signal
        # handler may wait for the loop while its thread holds it.
        self._senders = threading.RLock()
        self._queue: deque[tuple[bytes, int]] = deque()  # Each with the bytes accepted up to its end.
        # The batch in flight outlives its task, so that the next task repeats the same request.
        self._batch: list[tuple[bytes, int]] = []
        self._request = ProduceRequest()
        self._accepted = self._stored = 0
        self._sending = self._stalled = self._may_have_applied = False
        self._outage: BaseException | None = None
        self._error: errors.Error | None = None

    @property
    def failed(self) -> list[NewRecord]:
        """After a failure, the accepted records that were not acknowledged, in order. The first of them may be stored."""
        _unreported.discard(self)
        fields = [*self._batch, *self._queue] if self._error else []
        records = (Record(ProduceRequest.FromString(field).records[0], 0) for field, _ in fields)
        return [NewRecord(r.value, r.key, r.headers) for r in records]

    async def send(
        self, value: object, *, key: Key | None = None, headers: Headers | None = None, delay: Seconds | datetime | None = None
    ) -> None:
        """Queues a record, and then waits while the buffer is full."""
        if (needed := self._add(value, key, headers, delay, asyncio.get_running_loop())) > self._stored:
            await self._await_for_caller(needed)

    async def flush(self) -> None:
        """Waits until the records that were sent so far are stored."""
        await self._await_for_caller(self._accepted)

    async def close(self) -> None:
        """Refuses further records, and flushes. If it raises, `failed` has the remaining records."""
        self._closed = True
        try:
            await self._finish()
        finally:
            _unreported.discard(self)

    async def __aenter__(self) -> "Producer":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _add(
        self,
        value: object,
        key: Key | None,
        headers: Headers | None,
        delay: Seconds | datetime | None,
        loop: asyncio.AbstractEventLoop,
    ) -> int:
        """Returns how many bytes must be stored before the caller may go on."""
        if self._error or self._closed:
            _unreported.discard(self)
            raise self._error or errors.Error("the producer is closed")
        if self._stalled and self._accepted - self._stored > self._max_buffered:
            loop.call_soon_threadsafe(self._start)
            raise errors.DeadlineExceeded(f"the buffer for {self._template.stream} is still full: the record was not accepted")
        data = encode(value, key, headers, delay, self._transport.connection.serializer).SerializeToString()
        field = _field_prefix(len(data)) + data
        with self._senders:
            end = self._accepted + len(data) + _RECORD_OVERHEAD
            self._queue.append((field, end))
            self._accepted = end
        if self._closed:
            raise errors.Error("the producer was closed during the call", may_have_applied=True)
        if not self._sending or loop is not self._last_loop:
            self._sending, self._last_loop = True, loop
            _finish_at_exit(os.getpid())
            loop.call_soon_threadsafe(self._start)
        return end if multiprocessing.util.is_exiting() else end - self._max_buffered  # The last flush may be over.

    async def _await_for_caller(self, end: int) -> None:
        try:
            await self._await_stored(end)
        except errors.Error:
            _unreported.discard(self)
            raise

    async def _await_stored(self, end: int, give_up: bool = False) -> None:
        stored, since = self._stored, time.monotonic()
        while self._stored < end:
            if self._error:
                raise self._error
            if self._stored > stored:
                stored, since = self._stored, time.monotonic()
            if (left := since + self._transport.timeout - time.monotonic()) <= 0:
                self._stalled = True
                message = f"nothing was stored in {self._template.stream} for {self._transport.timeout} s"
                message += f" ({self._outage or 'no answer came'})" + ("" if give_up else "; the records stay queued")
                unknown = not give_up or stored > 0 or bool(self._request.producer)
                raise errors.DeadlineExceeded(message, may_have_applied=unknown) from self._outage
            waiter = asyncio.get_running_loop().create_future()
            self._waiters.add(waiter)
            try:
                self._start()
                await asyncio.wait([waiter], timeout=min(left, _PAUSE))  # The loop that sends may end meanwhile.
            finally:
                self._waiters.discard(waiter)

    def _wake(self) -> None:
        for waiter in self._waiters.copy():
            with suppress(RuntimeError):  # Its loop is closed.
                waiter.get_loop().call_soon_threadsafe(waiter.cancel)

    async def _finish(self) -> None:
        """Flushes, or else gives up the records."""
        try:
            await self._await_stored(self._accepted, give_up=True)
        except BaseException as error:
            self._fail(error)
            if (task := self._task) and task.get_loop() is asyncio.get_running_loop():
                await cancel(task)
            raise

    def _fail(self, error: BaseException) -> None:
        if self._error:
            return
        if not isinstance(error, errors.Error):
            error = errors.Error(f"the producer was interrupted: {error!r}", may_have_applied=True)
        error.may_have_applied |= self._may_have_applied
        self._error, count = error, len(self._batch) + len(self._queue)
        log.error("the producer of %s has dropped its last %d records: %s", self._template.stream, count, error)
        _busy.discard(self)
        _unreported.add(self)
        self._wake()

    def _start(self) -> None:
        """Sends from the running loop, unless a task is sending already."""
        with self._task_lock:
            if self._error or self._task and not self._task.done() and self._task.get_loop().is_running():
                return
            if self._task and not self._task.get_loop().is_closed():
                self._task.cancel()  # Its loop may run again.
            _busy.add(self)
            self._transport.connection.local()  # The loop flushes at its end even if the task never runs.
            self._task = asyncio.create_task(self._run())
            self._task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            self._sending, self._may_have_applied = False, True
            if self._last_loop and self._last_loop is not task.get_loop():
                with suppress(RuntimeError):  # That loop is closed too.
                    self._last_loop.call_soon_threadsafe(self._start)

    def _next_batch(self) -> bool:
        with self._task_lock:
            self._sending = False  # A record that is added after the next line starts the sender again.
            if not self._queue:
                self._task = None
                _busy.discard(self)
                return False
        self._request.CopyFrom(self._template)
        while self._queue and (not self._batch or self._queue[0][1] - self._stored <= _BATCH_BYTES):
            self._batch.append(self._queue.popleft())
        return True

    async def _run(self) -> None:
        while not self._error and (self._batch or self._next_batch()):
            try:
                await produce(self._transport, self._request, self._binding, b"".join([field for field, _ in self._batch]))
            except errors.DeadlineExceeded as error:
                self._outage = error.__cause__
                self._may_have_applied |= error.may_have_applied
                await asyncio.sleep(_PAUSE)
            except Exception as error:
                self._fail(error)
            else:
                self._stored, self._batch = self._batch[-1][1], []
                self._outage, self._stalled, self._may_have_applied = None, False, True
                # The next request leaves first, so that the broker works while the application fills the buffer.
                asyncio.get_running_loop().call_later(0.002, self._wake)
        self._wake()


def _unfinished(connection: Connection | None = None) -> list[Producer]:
    producers = (p for p in tracked() if isinstance(p, Producer) and connection in (None, p._transport.connection))
    return [p for p in producers if p._stored < p._accepted and not p._error]


async def finish_producers(connection: Connection | None = None) -> None:
    """Stores the records of one client or of all clients, or logs that they are dropped."""
    await asyncio.gather(*(p._finish() for p in _unfinished(connection)), return_exceptions=True)


def raise_unreported(connection: Connection) -> None:
    """Raises the failure of one of a client's producers, unless the program knows of it."""
    failed = [p for p in _unreported.copy() if p._transport.connection is connection]
    _unreported.difference_update(failed)
    for producer in failed:
        if producer._error:
            raise producer._error


async def leave_loop(connection: Connection) -> None:
    """Flushes the producers that use a loop which is ending. What remains is left to the next loop, or to the exit."""
    loop = asyncio.get_running_loop()

    def own_task(producer: Producer) -> asyncio.Task[None] | None:
        return task if (task := producer._task) and task.get_loop() is loop else None

    producers = [p for p in _unfinished(connection) if own_task(p) or p._last_loop is loop]
    for failure in await asyncio.gather(*(p._await_stored(p._accepted) for p in producers), return_exceptions=True):
        if failure:
            log.warning("an event loop has ended before its records were stored: %s", failure)
    await cancel(*map(own_task, producers))


@cache
def _finish_at_exit(process: int) -> None:
    """Registers the last flush, once in each process."""

    def finish() -> None:
        if _unfinished():
            loop = new_loop()
            loop.run_until_complete(finish_producers())
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.close()

    # They run from atexit, and also in the children of multiprocessing, which skip atexit.
    multiprocessing.util.Finalize(None, finish, exitpriority=0)
    multiprocessing.util.Finalize(None, _fail_if_records_are_lost, exitpriority=-1000)


def _fail_if_records_are_lost() -> None:
    """Ends the process with the status 1. An exit handler has no other way to change the status."""
    if not _unreported:
        return
    with suppress(Exception):  # The program may have closed its output.
        for producer in _unreported.copy():  # The log may go nowhere.
            print(f"varve: exit status 1: records for {producer._template.stream} were lost: {producer._error}", file=sys.stderr)
        logging.shutdown()
        sys.stderr.flush()
        sys.stdout.flush()
    os._exit(1)
