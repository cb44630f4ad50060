"""One attempt at a job, from its delivery to its result."""

import asyncio
import inspect
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from varve import errors
from varve._batch import join
from varve._transport import Transport, cancel, ignore_result, log
from varve.aio.job import Handler, Job, Postpone, Reject, RetryAfter, check_result, describe
from varve.records import Seconds, to_duration, to_seconds
from varve.v1 import queue_pb2 as pb

_ALONE_WAIT = 60
_MAX_RECEIPTS = 1000
_GRACE = 2  # How long a handler keeps its slot after the job timeout.
_MAX_SETTLE = 300  # A result is sent again for one lease, up to this long, even if the client's timeout is shorter.
_STOP_SETTLE = 5  # The same after the worker was cancelled.


def _settle_time(transport: Transport, delivery: pb.Delivery) -> float:
    return max(transport.timeout, min(to_seconds(delivery.lease), _MAX_SETTLE))


def _receipts(deliveries: Sequence[pb.Delivery]) -> Iterator[list[str]]:
    """Yields the receipts for each request."""
    for start in range(0, len(deliveries), _MAX_RECEIPTS):
        yield [delivery.receipt for delivery in deliveries[start : start + _MAX_RECEIPTS]]


async def release(transport: Transport, names: dict[str, Any], deliveries: Sequence[pb.Delivery], cancelled: bool) -> None:
    """Returns jobs to their queue at the cost of no attempt. If this fails, the leases expire."""
    for receipts in _receipts(deliveries):
        request = pb.NackRequest(**names, receipts=receipts, release=True)
        limited = transport.within(_STOP_SETTLE if cancelled else _settle_time(transport, deliveries[0]))
        with suppress(errors.Error):
            await limited.call("QueueService/Nack", request, Empty, "idempotent", lease=to_seconds(deliveries[0].lease))


async def acknowledge_late(transport: Transport, names: dict[str, Any], deliveries: Sequence[pb.Delivery]) -> None:
    """Acknowledges the finished jobs of a worker that was cancelled."""
    for receipts in _receipts(deliveries):
        request = pb.AckRequest(**names, receipts=receipts)
        try:
            await transport.within(_STOP_SETTLE).call("QueueService/Ack", request, Empty, "idempotent")
        except errors.OwnershipLost:  # An earlier request has arrived, or the leases have expired.
            pass
        except errors.Error as error:
            log.warning("%d finished jobs may be delivered again: %s", len(receipts), error)


class _Unstarted(Exception):
    """The job goes back to the queue, at the cost of no attempt."""


class Lease:
    """One attempt at a job."""

    def __init__(self, transport: Transport, names: dict[str, Any], delivery: pb.Delivery, worker: str, received: float) -> None:
        self._transport, self.delivery, self._job = transport, delivery, Job(delivery, names["stream"])
        self._queue = names
        self.started = self.succeeded = False  # These describe the handler.
        self._names: dict[str, Any] = {**names, "receipts": [delivery.receipt]}
        self._worker, self._length, self._received = worker, to_seconds(delivery.lease), received
        self._settle_time = _settle_time(transport, delivery)

    async def run(
        self,
        handler: Handler,
        start_by: float,
        others: set[asyncio.Task[None]],
        abandoned: set[asyncio.Task[None]],
        on_return: Callable[[bool], None],
    ) -> None:
        """Waits for the others, and runs the handler. `on_return` learns whether that has succeeded, before the server does."""

        async def handle() -> None:
            if time.monotonic() > start_by:  # Earlier jobs have blocked the event loop.
                raise _Unstarted
            self.started = True
            result: object = handler(self._job)
            if inspect.isawaitable(result):
                result = await result
            check_result(result)
            self.succeeded = not self._job.cancelled.is_set()

        held, handled = asyncio.create_task(self._hold()), None
        try:
            if others:  # The job may crash the process, which would cost the others an attempt.
                await asyncio.wait(others, timeout=_ALONE_WAIT)
            if held.done():
                return await self._release()
            handled = asyncio.create_task(handle())
            handled.add_done_callback(ignore_result)
            timeout = to_seconds(self.delivery.job_timeout) or None
            if timeout:
                self._job._abandon_at = time.monotonic() + timeout + _GRACE
            await asyncio.wait([handled, held], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            if handled.done():
                failure = asyncio.CancelledError() if handled.cancelled() else handled.exception()
                on_return(failure is None)
                await self._settle(failure)
                return
            on_return(False)
            self._interrupt(handled)
            if lost := held.done():
                log.warning("the lease of offset %d in shard %d is lost", self._job.offset, self._job.shard)
            else:
                await self._settle(TimeoutError(f"the job took more than {timeout} s"))
            await asyncio.wait([handled], timeout=self._job._time_left())
            if lost and handled.done():  # After an outage, a new leader may still hold the job for this worker.
                await self._release()
        except asyncio.CancelledError:
            self._settle_time = _STOP_SETTLE
            if handled and handled.done() and not handled.cancelled() and not self._job.cancelled.is_set():
                await self._settle(handled.exception())
                raise
            if handled:
                self._interrupt(handled)
                await asyncio.wait([handled], timeout=self._job._time_left())
            await self._release()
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

    async def _call(self, method: str, request: Message, timeout: float) -> None:
        """A response has no content, because a call fails if its only receipt is refused."""
        await self._transport.within(timeout).call(f"QueueService/{method}", request, Empty, "idempotent", lease=self._length)

    async def _release(self) -> None:
        with suppress(errors.Error):  # The lease then expires.
            await self._call("Nack", pb.NackRequest(**self._names, release=True), self._settle_time)

    async def _hold(self) -> None:
        """Extends the lease, and returns when it is lost."""
        request = pb.ExtendRequest(**self._names, lease=self.delivery.lease, worker=self._worker)
        began = self._received
        with suppress(errors.Error):
            while True:
                await asyncio.sleep(began + self._length / 3 - time.monotonic())
                left, began = began + self._length - time.monotonic(), time.monotonic()
                await self._call("Extend", request, left)

    async def _settle(self, failure: BaseException | None) -> None:
        try:
            if failure is None:
                await self._acknowledge()
            elif isinstance(failure, _Unstarted):
                await self._release()
            elif isinstance(failure, Reject):
                await self._call("Reject", pb.RejectRequest(**self._names, reason=describe(failure)), self._settle_time)
            elif isinstance(failure, Postpone):
                await self._postpone(failure.delay)
            else:
                await self._fail(failure)
        except errors.Error as error:
            log.warning("offset %d in shard %d may be delivered again: %s", self._job.offset, self._job.shard, error)

    async def _acknowledge(self) -> None:
        lane, receipt = ("acks", *self._queue.values(), self._length, self._settle_time), self.delivery.receipt
        if not await join(self._transport, lane, self._attempt_acks, receipt, len(receipt)):
            await self._call("Ack", pb.AckRequest(**self._names), self._settle_time)

    async def _attempt_acks(self, receipts: list[str]) -> list[bool]:
        """Sends a batch once, and returns whether each receipt was accepted."""
        request, transport = pb.AckRequest(**self._queue, receipts=receipts), self._transport.within(self._settle_time)
        try:
            r = await transport.call("QueueService/Ack", request, pb.AckResponse, "idempotent", lease=self._length, retry=False)
        except errors.Error:
            return [False] * len(receipts)
        refused = {refusal.index for refusal in r.refused}
        return [index not in refused for index in range(len(receipts))]

    async def _fail(self, failure: BaseException) -> None:
        job = self._job
        if isinstance(failure, RetryAfter):
            delay, use_backoff = failure.delay, False
        else:
            log.warning("attempt %d at offset %d in shard %d failed", job.attempt, job.offset, job.shard, exc_info=failure)
            delay, use_backoff = min(60, 0.125 * 2 ** min(job.attempt, 10)), True
        request = pb.NackRequest(**self._names, reason=describe(failure), delay=to_duration(delay), use_backoff=use_backoff)
        await self._call("Nack", request, self._settle_time)

    async def _postpone(self, delay: Seconds) -> None:
        request = pb.NackRequest(**self._names, delay=to_duration(delay), postpone=True)
        await self._call("Nack", request, self._settle_time)
