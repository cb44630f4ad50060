"""Sends the concurrent operations on a table in batches."""

import asyncio
from typing import NamedTuple

from varve import errors
from varve._transport import Transport
from varve.v1 import table_pb2 as pb
from varve.v1.error_pb2 import APPLIED_NO, APPLIED_UNKNOWN, ErrorDetail

_MAX_OPERATIONS = 1000
_MAX_BYTES = 256 << 10  # Proxies often refuse a request of more than 1 MiB.
_MAX_HOLD = 0.005  # The longest that a batch waits for the answer to the one before it.


def shard_of(key: bytes, shards: int) -> int:
    """Returns the shard of a key, as Kafka's default partitioner does with MurmurHash2."""
    if shards == 1:
        return 0
    factor, mask = 0x5BD1E995, 0xFFFFFFFF
    state, whole = 0x9747B28C ^ len(key), len(key) - len(key) % 4
    for start in range(0, whole, 4):
        word = (int.from_bytes(key[start : start + 4], "little") * factor) & mask
        word ^= word >> 24
        state = ((state * factor) ^ (word * factor)) & mask
    if whole < len(key):
        state = ((state ^ int.from_bytes(key[whole:], "little")) * factor) & mask
    state = ((state ^ (state >> 13)) * factor) & mask
    return ((state ^ (state >> 15)) & 0x7FFFFFFF) % shards


class Lane(NamedTuple):
    """What the operations of a batch have in common."""

    table: str
    incarnation: int
    shard: int
    kind: int
    timeout: float


def attempt(transport: Transport, lane: Lane, operation: pb.KeyOperation) -> asyncio.Future[pb.KeyResult]:
    """Sends an operation once, together with others. If the whole request fails, the result has a retryable error."""
    batches, size = transport.connection.local().batches, operation.ByteSize()
    batch: Batch | None = batches.get(lane)
    if not batch or not batch.has_space(size):
        batch = batches[lane] = Batch(transport, lane, batch.task if batch else None)
    return batch.add(operation, size)


class Batch:
    """One request. It takes operations while the request before it is outstanding."""

    def __init__(self, transport: Transport, lane: Lane, previous: asyncio.Task[None] | None) -> None:
        self._transport, self._lane = transport, lane
        self._batches = transport.connection.local().batches
        self._calls: list[tuple[pb.KeyOperation, asyncio.Future[pb.KeyResult]]] = []
        self._size = 0
        self._sent = False
        self.task = asyncio.create_task(self._run(previous))
        self.task.add_done_callback(self._end)

    def has_space(self, size: int) -> bool:
        return not self._sent and len(self._calls) < _MAX_OPERATIONS and self._size + size <= _MAX_BYTES

    def add(self, operation: pb.KeyOperation, size: int) -> asyncio.Future[pb.KeyResult]:
        result: asyncio.Future[pb.KeyResult] = asyncio.get_running_loop().create_future()
        self._calls.append((operation, result))
        self._size += size
        return result

    async def _run(self, previous: asyncio.Task[None] | None) -> None:
        if previous:
            await asyncio.wait([previous], timeout=_MAX_HOLD)
        self._sent = True
        calls = [call for call in self._calls if not call[1].cancelled()]
        if not calls:
            return
        results = await self._send([operation for operation, _ in calls])
        for (_, waiting), result in zip(calls, results, strict=True):
            if not waiting.cancelled():
                waiting.set_result(result)

    async def _send(self, operations: list[pb.KeyOperation]) -> list[pb.KeyResult]:
        request = pb.BatchKeysRequest(table=self._lane.table, incarnation=self._lane.incarnation, operations=operations)
        try:
            response = await self._transport.call("TableService/BatchKeys", request, pb.BatchKeysResponse, "idempotent", retry=False)
        except errors.Error as error:
            detail = ErrorDetail(retryable=True, applied=APPLIED_UNKNOWN if error.may_have_applied else APPLIED_NO)
            return [pb.KeyResult(error=detail)] * len(operations)
        return list(response.results)

    def _end(self, task: asyncio.Task[None]) -> None:
        """Leaves no caller waiting if the task was cancelled or has failed."""
        self._sent = True
        if self._batches.get(self._lane) is self:
            del self._batches[self._lane]
        failure = None if task.cancelled() else task.exception()
        for _, waiting in self._calls:
            if failure and not waiting.done():
                waiting.set_exception(failure)
            waiting.cancel()
