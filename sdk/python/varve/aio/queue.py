"""Queues and their workers."""

import asyncio
import inspect
import threading
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Literal

from varve import errors
from varve._transport import STREAM_POLL, Transport, cancel, full_name, ignore_result, log
from varve.records import Headers, Key, Record, Seconds, Serializer, encode, to_duration, to_seconds
from varve.v1 import queue_pb2 as pb

_RECEIVE_WAIT = 2  # A shutdown waits for the last Receive, because cancelling it could cost its jobs an attempt.
_ALONE_WAIT = 60
_GRACE = 2  # How long a handler keeps its slot after the job timeout.
_MAX_ABANDONED = 64  # A worker ends when so many more handlers hang than it has slots.
_MAX_REASON = 1000  # In bytes.
_TRACEBACK = "\nTraceback (innermost call last):\n"


class Reject(Exception):
    """A handler raises it to make its job a dead letter at once."""


class RetryAfter(Exception):
    """A handler raises it to choose when its job is attempted again."""

    def __init__(self, delay: Seconds, reason: str = "") -> None:
        super().__init__(reason)
        self.delay = delay


class Job(Record):
    """A record that a worker has leased."""

    def __init__(self, delivery: pb.Delivery, stream: str = "") -> None:
        super().__init__(delivery.record, delivery.shard, stream)
        self._abandon_at: float | None = None
        self.attempt = delivery.attempt
        self.cancelled = threading.Event()
        """It is set when the lease is lost or the job has timed out. A blocking handler should then return."""

    @staticmethod
    def of(
        value: object,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        attempt: int = 1,
        stream: str = "jobs",
        shard: int = 0,
        offset: int = 0,
        serializer: Serializer | None = None,
    ) -> "Job":
        """Returns a job with which a test can call a handler."""
        record = encode(value, key, headers, None, serializer)
        record.offset = offset
        record.create_time.GetCurrentTime()
        record.append_time.GetCurrentTime()
        return Job(pb.Delivery(record=record, shard=shard, attempt=attempt), full_name(stream))

    def _time_left(self) -> float | None:
        """Returns how much longer the worker waits for the handler. Without a job timeout, there is no limit."""
        return None if self._abandon_at is None else max(0, self._abandon_at - time.monotonic())


class DeadLetter(Record):
    """A job that was rejected or has no attempts left."""

    def __init__(self, letter: pb.DeadLetter, stream: str = "") -> None:
        super().__init__(letter.record, letter.shard, stream)
        self.id, self.attempts = letter.id, letter.attempts
        self.reason, _, self.traceback = letter.reason.partition(_TRACEBACK)


def _describe(failure: BaseException) -> str:
    """Returns the reason of a failed attempt. An unexpected error is followed by as many of its innermost calls as fit."""

    def clip(text: str, size: int) -> str:
        return text.encode(errors="replace")[:size].decode(errors="ignore")

    if isinstance(failure, (Reject, RetryAfter)):
        return clip(str(failure), _MAX_REASON)
    frames = [f for f in traceback.walk_tb(failure.__traceback__) if not f[0].f_globals.get("__name__", "").startswith("varve.")]
    if not frames:
        return clip(repr(failure), _MAX_REASON)
    calls = [clip(call.rstrip(), 250) + "\n" for call in traceback.StackSummary.extract(iter(frames)).format()]
    head = clip(repr(failure), 350) + _TRACEBACK + calls.pop(0)  # The handler's own line is always kept.
    cause = clip(f"Caused by {failure.__cause__!r}", 100) if failure.__cause__ else ""
    gap = ""
    while len((text := head + gap + "".join(calls) + cause).encode()) > _MAX_REASON:
        gap, calls = "  ...\n", calls[1:]
    return text


@dataclass(frozen=True)
class QueueInfo:
    """The numbers of a queue's jobs. The backlog includes the leased and the delayed ones."""

    backlog: int
    leased: int
    delayed: int
    dead_letters: int


Handler = Callable[[Job], Awaitable[object]]


class Queue:
    """Hands the records of a stream to workers, each at least once. Append to the stream to add a job."""

    def __init__(self, transport: Transport, stream: str, name: str) -> None:
        self._transport = transport
        self._names: dict[str, Any] = {"stream": stream, "group": name}

    async def work(self, handler: Handler, *, concurrency: int = 1, stop: asyncio.Event | None = None) -> None:
        """Runs a handler for each job, and extends its lease meanwhile.

        A job is done when its handler returns, and is retried with a growing delay if it raises. After `stop` is set,
        the running jobs finish. Cancelling the task instead cancels their handlers, and returns the jobs to the queue.

        The worker waits for a stream that does not exist yet. A handler that still runs 2 s after the queue's job timeout is
        abandoned, and its slot is used again. If `concurrency` + 64 such handlers hang, the worker raises `Error`.
        """
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        stop = stop or asyncio.Event()
        running: set[asyncio.Task[None]] = set()
        receiving = asyncio.create_task(self._receive(handler, concurrency, stop, running))
        try:
            await asyncio.wait([receiving])
            if running:
                await asyncio.wait(running)
            receiving.result()
        finally:
            await cancel(receiving, *running)

    async def _receive(self, handler: Handler, concurrency: int, stop: asyncio.Event, running: set[asyncio.Task[None]]) -> None:
        request = pb.ReceiveRequest(**self._names, wait=to_duration(_RECEIVE_WAIT))
        abandoned: set[asyncio.Task[None]] = set()
        warned = False
        while not stop.is_set():
            if len(abandoned) >= concurrency + _MAX_ABANDONED:
                raise errors.Error(f"{len(abandoned)} handlers of {request.stream} hang after their timeout: restart the process")
            if len(running) >= concurrency:
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                continue
            request.max_records = min(concurrency - len(running), 1000)
            try:
                r = await self._transport.call("QueueService/Receive", request, pb.ReceiveResponse, "reads", wait=_RECEIVE_WAIT)
            except errors.DeadlineExceeded:
                if not request.incarnation and not warned:
                    raise
                continue
            except errors.NotFound as error:
                if request.incarnation:
                    raise
                if not warned:
                    log.warning("the worker waits until its stream is created: %s", error)
                warned = True
                await asyncio.sleep(STREAM_POLL)
                continue
            request.incarnation = r.incarnation
            for delivery in r.deliveries:
                lease = _Lease(self._transport, self._names, delivery)
                task = asyncio.create_task(lease.release() if stop.is_set() else lease.run(handler, set(running), abandoned))
                running.add(task)
                task.add_done_callback(running.discard)
                if delivery.alone:
                    await asyncio.wait([task])

    async def configure(
        self,
        *,
        lease: Seconds | None = None,
        max_attempts: int | None = None,
        max_unfinished: int | None = None,
        job_timeout: Seconds | None = None,
        ordered: bool | None = None,
        paused: bool | None = None,
    ) -> None:
        """Creates the queue, or changes the given settings for all its workers."""
        switches: dict[str, Any] = {"ordered": ordered, "paused": paused}
        settings = pb.QueueSettings(
            lease=to_duration(lease),
            max_attempts=max_attempts,
            max_unfinished=max_unfinished,
            job_timeout=to_duration(job_timeout),
            **switches,
        )
        request = pb.ConfigureQueueRequest(**self._names, settings=settings)
        await self._transport.call("QueueService/ConfigureQueue", request, pb.ConfigureQueueResponse, "idempotent")

    async def info(self) -> QueueInfo:
        request = pb.DescribeQueueRequest(**self._names)
        r = await self._transport.call("QueueService/DescribeQueue", request, pb.DescribeQueueResponse, "reads")
        parts = [*r.shards, r.redriven]
        backlog, leased, delayed = sum(s.backlog for s in parts), sum(s.leased for s in parts), sum(s.delayed for s in parts)
        return QueueInfo(backlog, leased, delayed, r.dead_letters)

    async def dead_letters(self) -> AsyncIterator[DeadLetter]:
        request = pb.ListDeadLettersRequest(**self._names)
        while True:
            page = await self._transport.call("QueueService/ListDeadLetters", request, pb.ListDeadLettersResponse, "reads")
            for letter in page.letters:
                yield DeadLetter(letter, self._names["stream"])
            if not page.HasField("next_id"):
                return
            request.from_id, request.incarnation = page.next_id, page.incarnation

    async def redrive(self, ids: Iterable[int] | Literal["all"]) -> int:
        """Returns dead letters to the queue, and says how many."""
        request = pb.RedriveDeadLettersRequest(**self._names, all=ids == "all", ids=None if isinstance(ids, str) else ids)
        r = await self._transport.call("QueueService/RedriveDeadLetters", request, pb.RedriveDeadLettersResponse, "once")
        return r.count

    async def discard(self, ids: Iterable[int] | Literal["all"]) -> int:
        """Deletes dead letters, and says how many."""
        request = pb.DiscardDeadLettersRequest(**self._names, all=ids == "all", ids=None if isinstance(ids, str) else ids)
        r = await self._transport.call("QueueService/DiscardDeadLetters", request, pb.DiscardDeadLettersResponse, "once")
        return r.count


class _Lease:
    """One attempt at a job."""

    def __init__(self, transport: Transport, names: dict[str, Any], delivery: pb.Delivery) -> None:
        self._transport, self._delivery, self._job = transport, delivery, Job(delivery, names["stream"])
        self._names: dict[str, Any] = {**names, "receipts": [delivery.receipt]}

    async def run(self, handler: Handler, others: set[asyncio.Task[None]], abandoned: set[asyncio.Task[None]]) -> None:
        async def handle() -> None:
            if inspect.isawaitable(result := handler(self._job)):
                await result

        held, handled = asyncio.create_task(self._hold()), None
        try:
            if self._delivery.alone and others:  # The job may crash the process, which would cost the others an attempt.
                await asyncio.wait(others, timeout=_ALONE_WAIT)
            if held.done():
                return
            handled = asyncio.create_task(handle())
            handled.add_done_callback(ignore_result)
            timeout = to_seconds(self._delivery.job_timeout) or None
            if timeout:
                self._job._abandon_at = time.monotonic() + timeout + _GRACE
            await asyncio.wait([handled, held], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            if handled.done():
                await self._settle(asyncio.CancelledError() if handled.cancelled() else handled.exception())
                return
            self._interrupt(handled)
            if held.done():
                log.warning("the lease of offset %d in shard %d is lost", self._job.offset, self._job.shard)
            else:
                await self._settle(TimeoutError(f"the job took more than {timeout} s"))
            await asyncio.wait([handled], timeout=self._job._time_left())
        except asyncio.CancelledError:
            self._transport = self._transport.within(5)
            if handled and handled.done() and not handled.cancelled() and not self._job.cancelled.is_set():
                await self._settle(handled.exception())
                raise
            if handled:
                self._interrupt(handled)
                await asyncio.wait([handled], timeout=self._job._time_left())
            await self.release()
            raise
        finally:
            left = self._job._time_left()
            if handled and not handled.done() and left is not None and left < 0.1:  # A timer may fire a little early.
                log.error("the handler of offset %d in shard %d hangs, and is abandoned", self._job.offset, self._job.shard)
                abandoned.add(handled)
                handled.add_done_callback(abandoned.discard)
                handled = None
            await cancel(held, handled)

    def _interrupt(self, handled: asyncio.Task[None]) -> None:
        self._job.cancelled.set()
        handled.cancel()

    async def release(self) -> None:
        with suppress(errors.Error):  # The lease then expires.
            request = pb.NackRequest(**self._names, release=True)
            await self._transport.within(5).call("QueueService/Nack", request, pb.NackResponse, "idempotent")

    async def _hold(self) -> None:
        """Extends the lease, and returns when it is lost."""
        lease, request = to_seconds(self._delivery.lease), pb.ExtendRequest(**self._names, lease=self._delivery.lease)
        began = time.monotonic()
        with suppress(errors.Error):
            while True:
                await asyncio.sleep(began + lease / 3 - time.monotonic())
                left, began = began + lease - time.monotonic(), time.monotonic()
                await self._transport.within(left).call("QueueService/Extend", request, pb.ExtendResponse, "idempotent")

    async def _settle(self, failure: BaseException | None) -> None:
        call, job = self._transport.call, self._job
        chosen = isinstance(failure, (Reject, RetryAfter))
        reason = "" if failure is None else _describe(failure)
        if failure and not chosen:
            log.warning("attempt %d at offset %d in shard %d failed", job.attempt, job.offset, job.shard, exc_info=failure)
        try:
            if failure is None:
                await call("QueueService/Ack", pb.AckRequest(**self._names), pb.AckResponse, "idempotent")
            elif isinstance(failure, Reject):
                await call("QueueService/Reject", pb.RejectRequest(**self._names, reason=reason), pb.RejectResponse, "idempotent")
            else:
                delay = failure.delay if isinstance(failure, RetryAfter) else min(60, 0.125 * 2 ** min(job.attempt, 10))
                request = pb.NackRequest(**self._names, reason=reason, delay=to_duration(delay))
                await call("QueueService/Nack", request, pb.NackResponse, "idempotent")
        except errors.Error as error:
            log.warning("offset %d in shard %d may be delivered again: %s", job.offset, job.shard, error)
