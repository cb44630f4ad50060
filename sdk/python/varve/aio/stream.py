"""One stream."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, TypedDict
from uuid import uuid4

from typing_extensions import Unpack

from varve import errors
from varve._transport import Transport
from varve.aio.feed import FeedInfo, feed_info
from varve.aio.producer import AppendOptions, Producer, new_request, produce
from varve.aio.reader import Reader, read_backwards
from varve.records import Headers, Key, NewRecord, Position, Record, Seconds, encode, to_datetime, to_duration
from varve.v1 import catalog_pb2 as pb
from varve.v1 import closing_pb2, feed_pb2, growth_pb2, stream_pb2
from varve.v1.whole_stream_pb2 import FetchRequest


class Settings(TypedDict, total=False):
    """The settings of a stream. 0 removes one."""

    retention_age: Seconds
    retention_bytes: int
    retention_records: int
    max_record_bytes: int
    segment_age: Seconds
    ack_archive: bool
    compact: bool
    max_compaction_lag: Seconds
    table: bool


def _encode_settings(settings: Settings) -> pb.StreamSettings:
    fields: dict[str, Any] = dict(settings)
    fields |= {name: to_duration(value) for name, value in fields.items() if name.endswith(("_age", "_lag"))}
    return pb.StreamSettings(**fields)


def _check_counts(**counts: int | None) -> None:
    for name, count in counts.items():
        if count is not None and (count < 0 or count % 1):
            raise ValueError(f"{name} is {count}: use a whole number of at least 0")


@dataclass(frozen=True)
class StreamInfo:
    """A stream, with the settings in effect."""

    name: str
    incarnation: int
    shards: int
    closed: bool
    ttl: timedelta | None
    settings: pb.StreamSettings
    expire_time: datetime | None = None
    content_type: str = ""
    is_feed: bool = False

    @staticmethod
    def of(s: pb.Stream) -> "StreamInfo":
        ttl, expiry = s.ttl.ToTimedelta() or None, to_datetime(s.expire_time)
        return StreamInfo(s.name, s.incarnation, s.shards, s.closed, ttl, s.effective, expiry, s.content_type, s.HasField("feed"))


@dataclass(frozen=True)
class PurgeResult:
    """Where the records of a purged stream may remain. `==` ignores `copies_gone_time` and `dead_letters_pending`."""

    feeds: tuple[str, ...]
    """The feeds that may hold copies. No reader gets those any more."""
    safe: bool
    """The bucket has the deletion, so a restore keeps it. Only a server of release 0.5.0 or earlier succeeds without that."""
    old_versions_kept: bool
    """The bucket has versioning, and keeps deleted objects until they are removed there."""
    copies_gone_time: datetime | None = field(default=None, compare=False)
    """When the copies are erased. It may be None until the feature safe-defaults is finalized."""
    dead_letters_pending: bool = field(default=False, compare=False)
    """The dead letters of the copies can no longer be read, but the server is still erasing them."""
    undeleted_copies: tuple[str, ...] = field(default=(), kw_only=True)
    """The streams that an undelete has made of the purged one under other names. They keep their records.

    For each that the token may not list, an entry begins with "?".
    """


class Stream:
    """A stream's name. It holds no resources."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self.name = name

    async def append(
        self,
        value: object,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        delay: Seconds | datetime | None = None,
        expected_offset: int | None = None,
        **options: Unpack[AppendOptions],
    ) -> Position:
        """Stores one record exactly once. `NewRecord` describes its parts."""
        return (await self.append_many([NewRecord(value, key, headers, delay)], expected_offset=expected_offset, **options))[0]

    async def append_many(
        self, records: Iterable[NewRecord | Record], *, expected_offset: int | None = None, **options: Unpack[AppendOptions]
    ) -> list[Position]:
        """Stores up to 4 MiB of records. Those of one shard are stored together or not at all.

        If the stream was deleted or restored since this client last appended to it, one call fails to say so.
        """
        request = new_request(self.name, expected_offset, **options)
        serializer = self._transport.connection.serializer
        request.records.extend(encode(r) if isinstance(r, Record) else encode(*r, serializer) for r in records)
        # The producers of other calls may belong to another incarnation.
        bound_to = f"{self.name} {request.incarnation}" if request.incarnation else self.name
        response = await produce(self._transport, request, self._transport.connection.binding(bound_to))
        offsets = {r.shard: iter(range(r.first_offset, r.next_offset)) for r in response.results}
        lineages = {r.shard: r.lineage for r in response.results}
        return [Position(shard, next(offsets[shard]), response.incarnation, lineages[shard]) for shard in response.record_shards]

    def producer(self, *, max_buffered: int = 16 << 20, **options: Unpack[AppendOptions]) -> Producer:
        """Returns a producer that appends in batches, and holds at most about `max_buffered` bytes."""
        return Producer(self._transport, new_request(self.name, None, **options), max_buffered)

    def read(
        self,
        *,
        start: Literal["earliest", "latest"] | datetime = "earliest",
        last: int | None = None,
        cursor: str | None = None,
        follow: bool = False,
        shard: int | None = None,
        offset: int | None = None,
        limit: int | None = None,
    ) -> Reader:
        """Reads from a cursor, or else from `offset`, or else the `last` records of each shard, or else from `start`.

        It reads all shards unless `shard` is given, which an offset needs if there are several.
        It ends after `limit` records, or at the end of the stream. With `follow`, it waits there until the stream is closed.
        """
        _check_counts(offset=offset, limit=limit)
        request = FetchRequest(stream=self.name, shards=None if shard is None else [shard])
        if cursor:
            request.cursor = cursor
        elif last is not None or start == "latest":
            request.before_tail = last or 0
        elif isinstance(start, datetime):
            request.time.FromDatetime(start.astimezone())
        elif start != "earliest":
            raise ValueError(f'start is {start!r}: use "earliest", "latest" or a datetime')
        return Reader(self._transport, request, follow, offset, limit)

    async def read_backwards(self, *, before: int | None = None, limit: int = 100, shard: int | None = None) -> list[Record]:
        """Returns the last `limit` records of a shard whose offsets are below `before`, newest first.

        For the next page, pass the offset of the last record. A shorter page has reached the start of the shard.
        """
        _check_counts(before=before, limit=limit)
        return await read_backwards(self._transport, self.name, shard, before, limit)

    async def tail(self, shard: int | None = None) -> int:
        """Returns the offset that the shard's next record will get. It needs `shard` if the stream has several."""
        request = stream_pb2.CheckTailRequest(stream=self.name, shard=shard)
        response = await self._transport.call("StreamService/CheckTail", request, stream_pb2.CheckTailResponse, "reads")
        if shard is None and response.shards > 1:
            raise errors.InvalidArgument(f"{self.name} has {response.shards} shards, each with its own offsets: set shard")
        return response.tail

    async def fence(self, token: str, *, shard: int | None = None, strict: bool = False) -> int:
        """Refuses appends with another token, or with `strict` also without one.

        It fences all shards unless `shard` is given, and returns the tail of that shard or else of shard 0.
        The token "" removes the fence.
        """
        if not isinstance(token, str):
            raise TypeError(f'the token is {token!r}: pass a text, or "" to remove the fence')
        request = stream_pb2.FenceRequest(stream=self.name, shard=shard, all_shards=shard is None, token=token, strict=strict)
        response = await self._transport.call("StreamService/Fence", request, stream_pb2.FenceResponse, "once")
        if shard is None and not response.fenced_shards and (await self.info()).shards > 1:
            raise errors.Error("the server has fenced only shard 0: upgrade it, or fence each shard", may_have_applied=True)
        return response.tail

    async def trim(self, before: int, *, shard: int | None = None, confirm: bool = False) -> None:
        """Deletes the records below an offset. It needs `shard` if the stream has several.

        Without `confirm`, it raises `ConfirmationRequired` for unfinished jobs, and for records that a feed has not copied.
        """
        info = await self.info()
        if shard is None and info.shards > 1:
            raise errors.InvalidArgument(f"{self.name} has {info.shards} shards, each with its own offsets: set shard")
        request = stream_pb2.TrimRequest(
            stream=self.name, incarnation=info.incarnation, shard=shard, before=before, confirm=confirm
        )
        await self._transport.call("StreamService/Trim", request, stream_pb2.TrimResponse, "idempotent")

    async def create(
        self,
        *,
        shards: int | None = None,
        ttl: Seconds | None = None,
        content_type: str = "",
        exist_ok: bool = False,
        **settings: Unpack[Settings],
    ) -> StreamInfo:
        """Creates the stream. With a `ttl`, it is deleted once it has not been used for that long.

        The default is that of the namespace, and 0 means never. `content_type` is the type that HTTP clients see.
        """
        request = pb.CreateStreamRequest(
            stream=self.name, request_id=uuid4().hex, shards=shards, ttl=to_duration(ttl), settings=_encode_settings(settings)
        )
        request.content_type = content_type
        try:
            response = await self._transport.call("CatalogService/CreateStream", request, pb.CreateStreamResponse, "idempotent")
        except errors.AlreadyExists:
            if not exist_ok:
                raise
            return await self.info()
        self._transport.connection.forget(self.name)
        return StreamInfo.of(response.stream)

    async def create_feed(
        self,
        patterns: str | Iterable[str],
        *,
        shards: int | None = None,
        values: bool = True,
        exist_ok: bool = False,
        **settings: Unpack[Settings],
    ) -> StreamInfo:
        """Creates the stream as a feed, which gets a copy of each new record of the matching streams in its namespace.

        A pattern is a name without the namespace, in which "*" matches any characters. With `values=False`, a copy only
        names its source. `exist_ok` accepts only a feed with the same patterns and `values`.
        """
        feed = pb.Feed(patterns=[patterns] if isinstance(patterns, str) else patterns, omit_values=not values)
        request = feed_pb2.CreateFeedRequest(
            stream=self.name, request_id=uuid4().hex, shards=shards, settings=_encode_settings(settings), feed=feed
        )
        try:
            response = await self._transport.call("FeedService/CreateFeed", request, feed_pb2.CreateFeedResponse, "idempotent")
        except errors.AlreadyExists as error:
            if not exist_ok:
                raise
            stream = await self._get()
            if set(stream.feed.patterns) != set(feed.patterns) or stream.feed.omit_values != feed.omit_values:
                raise errors.AlreadyExists(f"{self.name} exists, but is not a feed with these patterns and values") from error
            return StreamInfo.of(stream)
        return StreamInfo.of(response.stream)

    async def set_feed_patterns(self, patterns: str | Iterable[str], *, confirm: bool = False) -> StreamInfo:
        """Replaces all patterns of the feed.

        A stream that begins to match is copied from now on. The copies of one that no longer matches stay.
        Without `confirm`, it raises `ConfirmationRequired` if a pattern would be removed from a feed that is behind.
        """
        patterns = [patterns] if isinstance(patterns, str) else patterns
        request = feed_pb2.SetFeedPatternsRequest(
            stream=self.name, incarnation=await self._incarnation(), patterns=patterns, confirm=confirm
        )
        r = await self._transport.call(
            "FeedPatternService/SetFeedPatterns", request, feed_pb2.SetFeedPatternsResponse, "idempotent"
        )
        return StreamInfo.of(r.stream)

    async def feed_info(self) -> FeedInfo:
        request = feed_pb2.DescribeFeedRequest(stream=self.name)
        return feed_info(await self._transport.call("FeedService/DescribeFeed", request, feed_pb2.DescribeFeedResponse, "reads"))

    async def info(self) -> StreamInfo:
        return StreamInfo.of(await self._get())

    async def update(self, *, confirm: bool = False, **settings: Unpack[Settings]) -> None:
        """Changes settings. Without `confirm`, it raises `ConfirmationRequired` if they would delete records now."""
        request = pb.UpdateStreamRequest(stream=self.name, settings=_encode_settings(settings), confirm=confirm)
        await self._transport.call("CatalogService/UpdateStream", request, pb.UpdateStreamResponse, "once")

    async def grow(self, shards: int) -> None:
        """Raises the number of shards. Most keys belong to another shard afterwards."""
        request = growth_pb2.GrowStreamRequest(stream=self.name, incarnation=await self._incarnation(), shards=shards)
        await self._transport.call("GrowthService/GrowStream", request, growth_pb2.GrowStreamResponse, "idempotent")
        self._transport.connection.forget(self.name)

    async def close_stream(self, *, fence_token: str | None = None) -> None:
        """Refuses all further records, for good. Followers end after the last one."""
        request = closing_pb2.CloseStreamRequest(stream=self.name, incarnation=await self._incarnation(), fence_token=fence_token)
        await self._transport.call("ClosingService/CloseStream", request, closing_pb2.CloseStreamResponse, "idempotent")

    async def delete(self) -> None:
        """Deletes the stream at once. The call and its repetitions fail until the bucket has recorded that."""
        request = pb.DeleteStreamRequest(stream=self.name)
        with suppress(errors.NotFound):  # Only the delete itself tells whether the bucket has an earlier one.
            request.incarnation = await self._incarnation()
        try:
            await self._transport.call(
                "CatalogService/DeleteStream", request, pb.DeleteStreamResponse, "idempotent" if request.incarnation else "once"
            )
        except errors.NotFound as error:
            if not error.may_have_applied:
                raise
        self._transport.connection.forget(self.name)

    async def purge(self) -> PurgeResult:
        """Deletes the stream, and permanently deletes what snapshots keep under its name. It may be deleted already.

        The call is not retried after an unknown outcome, because it could reach a later stream of the same name.
        """
        request = pb.DeleteStreamRequest(stream=self.name, whole=True)
        response = await self._transport.call("CatalogService/DeleteStream", request, pb.DeleteStreamResponse, "once")
        self._transport.connection.forget(self.name)
        return PurgeResult(
            feeds=tuple(response.feeds),
            safe=response.safe,
            old_versions_kept=response.old_versions_kept,
            copies_gone_time=to_datetime(response.copies_gone_time),
            dead_letters_pending=response.dead_letters_pending,
            undeleted_copies=tuple(response.undeleted_copies),
        )

    async def _get(self) -> pb.Stream:
        request = pb.GetStreamRequest(stream=self.name)
        return (await self._transport.call("CatalogService/GetStream", request, pb.GetStreamResponse, "reads")).stream

    async def _incarnation(self) -> int:
        """Keeps the retry of a change from reaching a later stream of the same name."""
        return (await self.info()).incarnation
