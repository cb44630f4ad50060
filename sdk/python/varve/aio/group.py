"""A member of a consumer group."""

import asyncio
import copy
import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from uuid import uuid4

from varve import errors
from varve._process import track
from varve._transport import POLL, STREAM_POLL, Transport, cancel, ignore_result, log
from varve.aio.reader import Place, Reader, format_cursor
from varve.records import Record, Seconds, to_duration, to_seconds
from varve.v1 import consumer_pb2 as pb
from varve.v1.stream_pb2 import GroupReader
from varve.v1.whole_stream_pb2 import FetchRequest


@dataclass
class _Owned:
    grant: pb.ShardGrant
    done: Place  # After the last record whose loop body has finished, and after any gap that follows it.
    committed: int | None
    record_end: int = 0  # The offset after that record. It is set before `done`, perhaps by another thread.

    def due(self, gaps_only: bool) -> Place | None:
        """Returns the position to commit. With `gaps_only`, it passes no record that the caller has not committed."""
        done = self.done
        if not gaps_only:
            return done if done.offset != self.committed else None
        return done if self.committed is not None and self.record_end <= self.committed < done.offset else None


class Group:
    """Iterates over the records of the shards that this member owns, at least once. Use it in a `with` block.

    A record counts as processed when the loop asks for the next, so the one at which you break or raise is delivered again.
    """

    def __init__(
        self,
        transport: Transport,
        streams: list[str],
        name: str,
        latest: bool,
        auto_commit: bool,
        session_timeout: Seconds | None,
        skip_trimmed: bool,
    ) -> None:
        self._transport, self._streams, self._latest, self._auto_commit = transport, streams, latest, auto_commit
        self._name = f"{streams[0].split('/')[0]}/{name}"
        self._session_timeout = session_timeout
        self._skip_trimmed = skip_trimmed
        self._stopped = self._warned = False
        track(self)

    def _reset(self) -> None:
        """A forked child is another member."""
        self._id = ""  # It is set before the join, so that an interrupted one leaves no member behind.
        self._member = pb.GroupMember()
        self._incarnations: dict[str, int] = {}
        self._valid_until = 0.0  # By time.monotonic. Afterwards, another member may own the shards.
        self._changed = asyncio.Event()
        self._failure: Exception | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._owned: dict[tuple[str, int], _Owned] = {}
        self._reader: Reader | None = None  # That of the stream whose turn it is.
        self._reads: dict[Reader, asyncio.Task[None]] = {}  # Those that wait for records or for their turn, oldest first.
        self._current: Record | None = None

    def stop(self) -> None:
        """Ends the loop after its current record."""
        self._stopped = True
        self._changed.set()

    async def commit(self) -> None:
        """Stores the position after the last record that was returned. Only a group without `auto_commit` needs it."""
        self._finish_current()
        await self._commit(self._transport, self._owned.values())

    async def close(self) -> None:
        """Commits and leaves, so that the other members get the shards at once."""
        self.stop()
        try:
            with suppress(errors.OwnershipLost, errors.NotFound):
                await self._commit(self._transport, self._owned.values(), gaps_only=not self._auto_commit)
        finally:
            await self._leave()

    async def __aenter__(self) -> "Group":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> "Group":
        if self._current:  # An earlier loop has ended at it.
            self._current = self._reader = None
        return self

    async def __anext__(self) -> Record:
        while not (record := self._take()):
            if not await self._fill():
                raise StopAsyncIteration
        return record

    def _finish_current(self) -> None:
        if self._current and self._reader:
            stream, shard = self._current.stream, self._current.shard
            self._owned[stream, shard].record_end = self._current.offset + 1
            self._owned[stream, shard].done = copy.copy(self._reader._places[shard])
        self._current = None

    def _pass_gaps(self, reader: Reader) -> None:
        """Passes aborted and purged records, so that their trim is no loss. Every returned record must be finished."""
        for shard in reader._shards:
            owned, place = self._owned[reader._request.stream, shard], reader._places.get(shard)
            if place and place.offset > owned.done.offset:
                owned.done = copy.copy(place)

    def _take(self) -> Record | None:
        self._finish_current()
        if time.monotonic() >= self._valid_until:
            self._reader = None
        if self._reader and not self._stopped and not self._changed.is_set():
            self._current = self._reader._take()
        return self._current

    async def _fill(self) -> bool:
        """Takes one step towards the next record. A change of the assignment interrupts it."""
        if self._stopped:
            return False
        if self._changed.is_set():
            self._changed.clear()
            self._reader = None
        step, changed = asyncio.create_task(self._step()), asyncio.create_task(self._changed.wait())
        try:
            await asyncio.wait([step, changed], return_when=asyncio.FIRST_COMPLETED)
            if step.done():
                step.result()
        except errors.OwnershipLost as error:
            log.warning("the member of %s joins again: %s", self._name, error)
            await self._leave()
        finally:
            await cancel(step, changed)
        return True

    async def _step(self) -> None:
        if self._failure:
            raise self._failure
        if not self._member.id:
            await self._join()
        elif time.monotonic() >= self._valid_until:
            await asyncio.sleep(0.1)
        elif not self._reader:
            await cancel(*self._reads.values())
            await self._follow_assignment()
            self._reads = {}
            for stream, incarnation in self._incarnations.items():
                places = {shard: owned.done for (name, shard), owned in self._owned.items() if name == stream}
                request = FetchRequest(stream=stream, cursor=format_cursor(incarnation, places), shards=list(places))
                request.clamp = self._skip_trimmed
                request.reader.CopyFrom(GroupReader(group=self._name, member=self._member.id))
                self._reader = Reader(self._transport, request, follow=True)
                self._read(self._reader)
            await self._next_turn()
        else:
            self._pass_gaps(self._reader)
            self._read(self._reader)
            await self._next_turn()

    def _read(self, reader: Reader) -> None:
        async def read() -> None:
            if not reader._shards or not await reader._fill():
                await self._changed.wait()

        if reader not in self._reads:
            self._reads[reader] = asyncio.create_task(read())
            self._reads[reader].add_done_callback(ignore_result)

    async def _next_turn(self) -> None:
        await asyncio.wait(self._reads.values(), return_when=asyncio.FIRST_COMPLETED)
        self._reader = next(reader for reader, task in self._reads.items() if task.done())
        try:
            self._reads.pop(self._reader).result()
        except errors.OutOfRange as error:
            if error.detail.offset_out_of_range.asked < error.detail.offset_out_of_range.start:
                advice = "to continue without them, pass skip_trimmed=True"
                error.args = (f"records were trimmed before group {self._name} read them; {advice}: {error}",)
            raise

    async def _join(self) -> None:
        self._id = self._id or uuid4().hex
        request = pb.JoinGroupRequest(
            group=self._name,
            streams=self._streams,
            member=self._id,
            client=f"Python on {socket.gethostname():.64}",
            session_timeout=to_duration(self._session_timeout),
            incarnations=[self._incarnations[stream] for stream in self._streams if self._incarnations],
        )
        transport, sent = self._transport.within() if self._incarnations or self._warned else self._transport, time.monotonic()
        try:
            response = await transport.call("ConsumerService/JoinGroup", request, pb.JoinGroupResponse, "idempotent")
        except errors.NotFound as error:
            if self._incarnations:
                raise
            if not self._warned:
                log.warning("the member of %s waits until its streams are created: %s", self._name, error)
            self._warned = True
            await asyncio.sleep(STREAM_POLL)
            return
        self._accept(response.member, sent)
        self._tasks = [asyncio.create_task(self._keep_alive()), asyncio.create_task(self._keep_committing())]

    async def _leave(self) -> None:
        await cancel(*self._tasks, *self._reads.values())
        request = pb.LeaveGroupRequest(group=self._name, streams=self._streams, member=self._id)
        self._id, self._member, self._owned, self._reader, self._failure = "", pb.GroupMember(), {}, None, None
        with suppress(errors.Error):  # The member then expires.
            if request.member:
                await self._transport.within(5).call("ConsumerService/LeaveGroup", request, pb.LeaveGroupResponse, "idempotent")

    def _accept(self, member: pb.GroupMember, sent: float) -> None:
        if deleted := set(self._streams).difference(member.streams):
            raise errors.StreamDeleted(f"stream {min(deleted)} was deleted")
        self._valid_until = max(self._valid_until, sent + to_seconds(member.session_timeout))
        if member.generation >= self._member.generation and member != self._member:
            self._member, self._incarnations = member, dict(zip(member.streams, member.incarnations, strict=True))
            self._changed.set()

    async def _heartbeat(self, wait: float, released: Iterable[pb.ShardGrant] = ()) -> None:
        request = pb.HeartbeatRequest(group=self._name, streams=self._streams, member=self._member.id, released=released)
        request.generation = self._member.generation
        uncommitted = (o for o in self._owned.values() if o.done.offset != o.committed)
        request.finished.extend(pb.FinishedOffset(grant=o.grant, offset=o.done.offset) for o in uncommitted)
        request.wait.FromMilliseconds(int(wait * 1000))
        transport, sent = self._transport.within(to_seconds(self._member.session_timeout) / 4), time.monotonic()
        with suppress(errors.DeadlineExceeded):  # The next one goes to another broker in time.
            response = await transport.call("ConsumerService/Heartbeat", request, pb.HeartbeatResponse, "idempotent", wait=wait)
            self._accept(response.member, sent)

    async def _keep_alive(self) -> None:
        try:
            while True:
                await self._heartbeat(min(POLL, to_seconds(self._member.session_timeout) / 4))
        except Exception as error:
            self._failure = error
            self._changed.set()

    async def _keep_committing(self) -> None:
        while True:
            await asyncio.sleep(1)
            try:
                with suppress(errors.OwnershipLost):
                    await self._commit(self._transport, self._owned.values(), gaps_only=not self._auto_commit)
            except errors.Error as error:
                log.warning("a commit of %s failed: %s", self._name, error)

    async def _follow_assignment(self) -> None:
        """Releases the revoked shards, and finds the positions of the new ones. It may be interrupted and repeated."""
        member, patient = self._member, self._transport.within()
        if self._auto_commit:
            await self._commit(patient, [o for o in self._owned.values() if o.grant in member.revoked])
        self._owned = {key: o for key, o in self._owned.items() if o.grant in member.assigned}
        while member.revoked and self._member is member:
            await self._heartbeat(0, member.revoked)
        initial_shards = dict(zip(member.streams, member.initial_shards, strict=False))
        for stream in self._streams:
            grants = [g for g in member.assigned if g.stream == stream and (stream, g.shard) not in self._owned]
            found = await self._send(patient, stream, [pb.ShardCommit(shard=g.shard, generation=g.generation) for g in grants])
            for grant, at in zip(grants, found, strict=True):
                added = grant.shard >= initial_shards.get(stream, 0) > 0
                first = at.tail - at.unstable_at_tail if self._latest and not added else at.start_offset
                committed = at.offset if at.HasField("offset") else None
                place = Place(at.lineage, first if committed is None else min(committed, at.tail))
                self._owned[stream, grant.shard] = _Owned(grant, place, committed)
        await self._commit(patient, [o for o in self._owned.values() if o.committed is None])

    async def _commit(self, transport: Transport, shards: Iterable[_Owned], gaps_only: bool = False) -> None:
        """A stream that fails does not hold up the commits of the others."""
        streams: dict[str, list[_Owned]] = {}
        for owned in shards:
            streams.setdefault(owned.grant.stream, []).append(owned)
        commits = (self._commit_stream(transport, stream, owned, gaps_only) for stream, owned in streams.items())
        for failure in await asyncio.gather(*commits, return_exceptions=True):
            if failure:
                raise failure

    async def _commit_stream(self, transport: Transport, stream: str, shards: list[_Owned], gaps_only: bool) -> None:
        due = [(o, at) for o in shards if (at := o.due(gaps_only))]
        commits = [
            pb.ShardCommit(shard=o.grant.shard, generation=o.grant.generation, offset=at.offset, lineage=at.lineage)
            for o, at in due
        ]
        await self._send(transport, stream, commits)
        for owned, at in due:
            if not gaps_only or at.offset > (owned.committed or 0):  # The caller may have committed more meanwhile.
                owned.committed = at.offset

    async def _send(self, transport: Transport, stream: str, commits: list[pb.ShardCommit]) -> list[pb.ShardProgress]:
        if not commits:
            return []
        request = pb.CommitShardsRequest(
            group=self._name, member=self._member.id, stream=stream, incarnation=self._incarnations[stream], commits=commits
        )
        return list((await transport.call("ConsumerService/CommitShards", request, pb.CommitShardsResponse, "idempotent")).shards)
