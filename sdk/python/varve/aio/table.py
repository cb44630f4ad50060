"""Tables and counters."""

import json
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal
from uuid import uuid4

from varve import errors
from varve._batch import join
from varve._keys import shard_of
from varve._pages import paged
from varve._transport import POLL, Transport
from varve.aio.stream import Stream
from varve.records import Key, Seconds, encode_value, to_bytes, to_duration
from varve.v1 import table_pb2 as pb
from varve.v1.error_pb2 import APPLIED_NO, APPLIED_UNKNOWN, REASON_KEY_NOT_FOUND, ErrorDetail

Kind = Literal["put", "delete", "reset", "synced"]
_KINDS: dict[int, Kind] = {
    pb.TABLE_EVENT_KIND_PUT: "put",
    pb.TABLE_EVENT_KIND_DELETE: "delete",
    pb.TABLE_EVENT_KIND_RESET: "reset",
    pb.TABLE_EVENT_KIND_SYNCED: "synced",
}


@dataclass(frozen=True)
class Entry:
    """A key and its value."""

    key: bytes
    value: bytes
    version: str

    @property
    def text(self) -> str:
        return self.value.decode()

    def json(self) -> Any:
        return json.loads(self.value)


@dataclass(frozen=True)
class Change(Entry):
    """An event of a watch. "synced" follows the current values. After "reset", discard yours: the current ones follow."""

    kind: Kind


class Table:
    """A key-value table. Operations on a key are linearizable, and a write that is retried takes effect once.

    Concurrent calls share requests.
    """

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self.name = name

    async def create(self, *, shards: int | None = None, exist_ok: bool = False) -> None:
        await Stream(self._transport, self.name).create(shards=shards, exist_ok=exist_ok, compact=True, table=True)

    async def get(self, key: Key) -> Entry | None:
        try:
            result = await self._run(pb.KeyOperation(kind=pb.KEY_OPERATION_KIND_GET, key=to_bytes(key)))
        except errors.NotFound as error:
            if error.detail.reason != REASON_KEY_NOT_FOUND:
                raise
            return None
        return Entry(to_bytes(key), result.value, result.version)

    async def put(
        self, key: Key, value: object, *, ttl: Seconds | None = None, if_absent: bool = False, if_version: str | None = None
    ) -> str:
        """Sets a key, and returns its new version."""
        data = encode_value(value, self._transport.connection.serializer)
        operation = pb.KeyOperation(value=data, ttl=to_duration(ttl), if_absent=if_absent, if_version=if_version)
        return (await self._write(pb.KEY_OPERATION_KIND_PUT, key, operation)).version

    async def add(self, key: Key, amount: int = 1, *, ttl: Seconds | None = None) -> int:
        """Adds to a counter, and returns the sum."""
        return (await self._write(pb.KEY_OPERATION_KIND_ADD, key, pb.KeyOperation(delta=amount, ttl=to_duration(ttl)))).sum

    async def delete(self, key: Key, *, if_version: str | None = None) -> None:
        await self._write(pb.KEY_OPERATION_KIND_DELETE, key, pb.KeyOperation(if_version=if_version))

    @paged
    async def entries(self, prefix: Key = "") -> AsyncIterator[list[Entry]]:
        """Lists the keys in byte order."""
        info = await Stream(self._transport, self.name).info()
        request = pb.ListKeysRequest(table=self.name, incarnation=info.incarnation, prefix=to_bytes(prefix), page_size=1000)
        while True:
            page = await self._transport.call("TableService/ListKeys", request, pb.ListKeysResponse, "reads")
            yield [Entry(entry.key, entry.value, entry.version) for entry in page.entries]
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    @paged
    async def watch(self, prefix: Key = "", *, current: bool = True) -> AsyncIterator[list[Change]]:
        """Yields the current values, and then each change once."""
        request = pb.WatchKeysRequest(table=self.name, prefix=to_bytes(prefix), current=current, wait=to_duration(POLL))
        transport, wait = self._transport, 0.0
        while True:
            response = await transport.call("TableService/WatchKeys", request, pb.WatchKeysResponse, "reads", wait=wait)
            yield [Change(e.entry.key, e.entry.value, e.entry.version, _KINDS[e.kind]) for e in response.events]
            request.cursor, transport, wait = response.cursor, transport.within(), POLL

    async def _write(self, kind: pb.KeyOperationKind, key: Key, operation: pb.KeyOperation) -> pb.KeyResult:
        idle = self._transport.connection.request_ids  # A shard remembers a limited number, so they are reused.
        request_id, sequence = idle.pop() if idle else (uuid4().hex, 0)
        operation.MergeFrom(pb.KeyOperation(kind=kind, key=to_bytes(key), request_id=request_id, sequence=sequence + 1))
        try:
            return await self._run(operation)
        finally:
            idle.append((request_id, sequence + 1))

    async def _run(self, operation: pb.KeyOperation) -> pb.KeyResult:
        binding = self._transport.connection.binding(self.name)
        if not binding.table:
            info = await Stream(self._transport, self.name).info()
            binding.table = info.incarnation, info.shards
        incarnation, shards = binding.table
        timeout = min(self._transport.timeout, 300)  # A request id counts for ten minutes.
        lane = "keys", self.name, incarnation, shard_of(operation.key, shards), operation.kind, timeout
        deadline = time.monotonic() + timeout

        result = await join(self._transport, lane, partial(self._attempt, incarnation, timeout), operation, operation.ByteSize())
        if not result.HasField("error"):
            return result
        first = errors.from_detail(result.error)
        try:
            if not result.error.retryable:
                raise first
            return await self._retry(operation, incarnation, deadline - time.monotonic())
        except errors.Error as error:
            error.may_have_applied = bool(operation.request_id) and (first.may_have_applied or error.may_have_applied)
            if isinstance(error, errors.StreamDeleted):
                binding.table = None
            raise

    async def _attempt(self, incarnation: int, timeout: float, operations: list[pb.KeyOperation]) -> list[pb.KeyResult]:
        """Sends a batch once. If the whole request fails, each result has a retryable error."""
        request = pb.BatchKeysRequest(table=self.name, incarnation=incarnation, operations=operations)
        transport = self._transport.within(timeout)
        try:
            response = await transport.call("TableService/BatchKeys", request, pb.BatchKeysResponse, "idempotent", retry=False)
        except errors.Error as error:
            detail = ErrorDetail(retryable=True, applied=APPLIED_UNKNOWN if error.may_have_applied else APPLIED_NO)
            return [pb.KeyResult(error=detail)] * len(operations)
        return list(response.results)

    async def _retry(self, operation: pb.KeyOperation, incarnation: int, timeout: float) -> pb.KeyResult:
        """Repeats an operation alone, so that it gets its own retries and its own error."""

        def check(response: pb.BatchKeysResponse) -> None:
            if response.results[0].HasField("error"):
                raise errors.from_detail(response.results[0].error)

        request = pb.BatchKeysRequest(table=self.name, incarnation=incarnation, operations=[operation])
        transport = self._transport.within(max(timeout, 0))
        effect: Literal["reads", "idempotent"] = "idempotent" if operation.request_id else "reads"
        return (await transport.call("TableService/BatchKeys", request, pb.BatchKeysResponse, effect, check=check)).results[0]
