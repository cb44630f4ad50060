"""The state of a feed, and the source of a copy."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Protocol
from urllib.parse import unquote_to_bytes

from varve.records import Record, to_datetime
from varve.v1.feed_pb2 import DescribeFeedResponse


@dataclass(frozen=True)
class FeedInfo:
    """What a feed copies, what it has yet to copy, and what it has missed since its creation."""

    patterns: tuple[str, ...]
    values: bool
    lag_sources: int
    """The number of source shards that are behind."""
    lag_records: int
    lag_age: timedelta | None
    error: str
    """Why copying fails, if it does."""
    missed_deleted: int
    """The records whose source was deleted or has expired before they were copied."""
    missed_removed: int
    """The records that a trim, retention, compaction or a repair removed before they were copied."""
    last_missed_source: str
    last_missed_time: datetime | None
    partial: bool
    """Not all brokers or sources were counted, so the figures may be too low."""


def feed_info(r: DescribeFeedResponse) -> FeedInfo:
    return FeedInfo(
        patterns=tuple(r.stream.feed.patterns),
        values=not r.stream.feed.omit_values,
        lag_sources=r.lag.sources,
        lag_records=r.lag.records,
        lag_age=r.lag.age.ToTimedelta() if r.lag.HasField("age") else None,
        error=r.lag.error,
        missed_deleted=r.missed.deleted,
        missed_removed=r.missed.removed,
        last_missed_source=r.missed.last_source,
        last_missed_time=to_datetime(r.missed.last_time),
        partial=r.partial or r.lag.incomplete,
    )


@dataclass(frozen=True)
class Source:
    """The record that a feed has copied."""

    stream: str
    shard: int
    offset: int
    incarnation: int
    lineage: int
    key: bytes | None
    omitted: str | None
    """Why the copy lacks the record's value and headers: "setting" or "size"."""
    recovered: bool = False
    """An undelete has brought the record back. Queues skip such copies."""


class _HttpHeaders(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


def source_of(copy: Record | _HttpHeaders) -> Source | None:
    """Returns the source of a feed's record or job, or None if it is not a copy. For a push, pass the request's headers.

    Trust the result only for a feed: in other streams, a producer can set the same headers.
    """
    if isinstance(copy, Record):
        name, headers = copy.key, dict(copy.headers)
    else:
        http = {header.lower(): value for header, value in copy.items()}
        pairs = (pair.partition("=") for pair in http.get("varve-headers", "").split("&"))
        name = unquote_to_bytes(http.get("varve-key", ""))
        headers = {header: unquote_to_bytes(value) for header, _, value in pairs}
    numbers = [headers.get(f"varve-source-{part}") or b"" for part in ("shard", "offset", "incarnation", "lineage")]
    if not name or not all(n.isdigit() and len(n) <= 20 for n in numbers):
        return None
    shard, offset, incarnation, lineage = map(int, numbers)
    omitted = (headers.get("varve-source-omitted") or b"").decode(errors="replace") or None
    key, recovered = headers.get("varve-source-key"), "varve-source-recovered" in headers
    return Source(name.decode(errors="replace"), shard, offset, incarnation, lineage, key, omitted, recovered)
