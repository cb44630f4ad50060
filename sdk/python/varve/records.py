"""Records, and the conversion of their parts."""

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, fields, is_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any, NamedTuple
from uuid import UUID

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from varve.v1 import record_pb2 as pb

Seconds = float | timedelta
Key = str | bytes | UUID
Headers = Mapping[str, Key | None] | Iterable[tuple[str, Key | None]]
Serializer = Callable[[Any], bytes | str]


def _simplify(value: Any) -> object:
    """Converts a value that the json module does not know."""
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, (UUID, Decimal)):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if hasattr(type(value), "model_dump"):  # A pydantic model, which is validated by its aliases.
        return value.model_dump(mode="json", by_alias=True)
    if is_dataclass(type(value)):
        return {f.name: getattr(value, f.name) for f in fields(value)}
    raise TypeError(f"a value of type {type(value).__name__} is not JSON serializable: convert it, or give connect a serializer")


_JSON = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False, default=_simplify)


def encode_value(value: object, serializer: Serializer | None = None) -> bytes:
    """Leaves bytes as they are. Without a serializer, it encodes text as UTF-8 and anything else as JSON."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if serializer:
        if not isinstance(data := serializer(value), (str, bytes, bytearray, memoryview)):
            raise TypeError(f"the serializer returned {type(data).__name__}: it must return bytes or text")
        return encode_value(data)
    return (value if isinstance(value, str) else _JSON.encode(value)).encode()


def to_bytes(value: object) -> bytes:
    """Encodes a key or a header. A UUID or a date gets no quotes, so it is the same key as its text."""
    if isinstance(value, str):
        return value.encode()
    return encode_value(_simplify(value) if isinstance(value, (UUID, date, time, Decimal, Enum)) else value)


def to_duration(time: Seconds | None) -> Duration | None:
    if time is None:
        return None
    duration = Duration()
    duration.FromTimedelta(time if isinstance(time, timedelta) else timedelta(seconds=time))
    return duration


def to_seconds(duration: Duration) -> float:
    return duration.seconds + duration.nanos / 1e9


def to_datetime(time: Timestamp) -> datetime | None:
    """Returns None for a field that is absent."""
    return time.ToDatetime(timezone.utc) if time.seconds else None


class NewRecord(NamedTuple):
    """A record to append. Its value is bytes, text, None for null, or anything else that JSON can express.

    That includes dataclasses, pydantic models, dates, UUIDs, decimals and enums. A `Record` as the value is copied
    with its key and headers, unless others are given.
    """

    value: object
    key: Key | None = None
    headers: Headers | None = None
    delay: Seconds | datetime | None = None
    """Queues deliver the record after this long, or at this time."""


def encode(
    value: object,
    key: Key | None = None,
    headers: Headers | None = None,
    delay: Seconds | datetime | None = None,
    serializer: Serializer | None = None,
) -> pb.Record:
    if isinstance(value, Record):
        key = value.key if key is None else key
        headers = value.headers if headers is None else headers
        value = value.value
    data = None if value is None else encode_value(value, serializer)
    record = pb.Record(value=data, key=None if key is None else to_bytes(key))
    if headers:
        if hasattr(headers, "items"):
            headers = headers.items()
        elif delay is not None:  # It replaces the delay of a record that was read.
            headers = [header for header in headers if header[0] not in ("varve-delay", "varve-deliver-at")]
        for name, text in headers:
            record.headers.add(key=name, value=None if text is None else to_bytes(text))
    if isinstance(delay, datetime):
        record.headers.add(key="varve-deliver-at", value=b"%d" % (delay.timestamp() * 1000))
    elif duration := to_duration(delay):
        record.headers.add(key="varve-delay", value=b"%dms" % duration.ToMilliseconds())
    return record


@dataclass(frozen=True)
class Position:
    """Where a record is stored. The last two fields tell it from another record of a recreated or restored stream."""

    shard: int
    offset: int
    incarnation: int | None = field(default=None, compare=False, repr=False)
    lineage: int | None = field(default=None, compare=False, repr=False)


class Record:
    """A stored record."""

    __slots__ = ("_message", "shard", "stream")

    def __init__(self, message: pb.Record, shard: int, stream: str = "") -> None:
        self._message = message
        self.shard = shard
        self.stream = stream
        """The full name, such as "default/orders"."""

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
