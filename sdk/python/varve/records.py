"""Records, and the conversion of their parts."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple

from google.protobuf.duration_pb2 import Duration

from varve.v1 import record_pb2 as pb

Seconds = float | timedelta
Key = str | bytes
Headers = Mapping[str, str | bytes | None]


def to_bytes(value: object) -> bytes:
    """Encodes text as UTF-8, and anything else but bytes as JSON."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if not isinstance(value, str):
        value = json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
    return value.encode()


def to_duration(time: Seconds | None) -> Duration | None:
    if time is None:
        return None
    duration = Duration()
    duration.FromTimedelta(time if isinstance(time, timedelta) else timedelta(seconds=time))
    return duration


def to_seconds(duration: Duration) -> float:
    return duration.seconds + duration.nanos / 1e9


class NewRecord(NamedTuple):
    """A record to append. Its value is bytes, text, None for null, or anything else that JSON can express."""

    value: object
    key: Key | None = None
    headers: Headers | None = None
    delay: Seconds | datetime | None = None
    """Queues deliver the record after this long, or at this time."""


def encode(value: object, key: Key | None, headers: Headers | None, delay: Seconds | datetime | None) -> pb.Record:
    record = pb.Record(value=None if value is None else to_bytes(value), key=None if key is None else to_bytes(key))
    if headers:
        for name, text in headers.items():
            record.headers.add(key=name, value=None if text is None else to_bytes(text))
    if isinstance(delay, datetime):
        record.headers.add(key="varve-deliver-at", value=b"%d" % (delay.timestamp() * 1000))
    elif duration := to_duration(delay):
        record.headers.add(key="varve-delay", value=b"%dms" % duration.ToMilliseconds())
    return record


@dataclass(frozen=True)
class Position:
    """Where a record is stored."""

    shard: int
    offset: int


class Record:
    """A stored record."""

    __slots__ = ("_message", "shard")

    def __init__(self, message: pb.Record, shard: int) -> None:
        self._message = message
        self.shard = shard

    @property
    def offset(self) -> int:
        return self._message.offset

    @property
    def key(self) -> bytes | None:
        return self._message.key or (b"" if self._message.HasField("key") else None)

    @property
    def value(self) -> bytes | None:
        return self._message.value or (b"" if self._message.HasField("value") else None)

    @property
    def text(self) -> str:
        return self._message.value.decode()

    def json(self) -> Any:
        return None if self.value is None else json.loads(self._message.value)

    @property
    def headers(self) -> list[tuple[str, bytes | None]]:
        """The headers in their order. Names may repeat."""
        return [(h.key, h.value if h.HasField("value") else None) for h in self._message.headers]

    @property
    def create_time(self) -> datetime:
        return self._message.create_time.ToDatetime(timezone.utc)

    @property
    def append_time(self) -> datetime:
        return self._message.append_time.ToDatetime(timezone.utc)

    def __repr__(self) -> str:
        return f"{type(self).__name__}(shard={self.shard}, offset={self.offset}, key={self.key!r}, value={self.value!r:.80})"
