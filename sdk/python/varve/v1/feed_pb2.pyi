from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import catalog_pb2 as _catalog_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SetFeedPatternsRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "patterns", "paused", "confirm")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    PATTERNS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    patterns: _containers.RepeatedScalarFieldContainer[str]
    paused: bool
    confirm: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., patterns: _Optional[_Iterable[str]] = ..., paused: bool = ..., confirm: bool = ...) -> None: ...

class SetFeedPatternsResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: _catalog_pb2.Stream
    def __init__(self, stream: _Optional[_Union[_catalog_pb2.Stream, _Mapping]] = ...) -> None: ...

class CreateFeedRequest(_message.Message):
    __slots__ = ("stream", "request_id", "shards", "settings", "feed")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    FEED_FIELD_NUMBER: _ClassVar[int]
    stream: str
    request_id: str
    shards: int
    settings: _catalog_pb2.StreamSettings
    feed: _catalog_pb2.Feed
    def __init__(self, stream: _Optional[str] = ..., request_id: _Optional[str] = ..., shards: _Optional[int] = ..., settings: _Optional[_Union[_catalog_pb2.StreamSettings, _Mapping]] = ..., feed: _Optional[_Union[_catalog_pb2.Feed, _Mapping]] = ...) -> None: ...

class CreateFeedResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: _catalog_pb2.Stream
    def __init__(self, stream: _Optional[_Union[_catalog_pb2.Stream, _Mapping]] = ...) -> None: ...

class DescribeFeedRequest(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    def __init__(self, stream: _Optional[str] = ...) -> None: ...

class DescribeFeedResponse(_message.Message):
    __slots__ = ("stream", "lag", "missed", "partial", "paused")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    stream: _catalog_pb2.Stream
    lag: FeedLag
    missed: FeedMissed
    partial: bool
    paused: bool
    def __init__(self, stream: _Optional[_Union[_catalog_pb2.Stream, _Mapping]] = ..., lag: _Optional[_Union[FeedLag, _Mapping]] = ..., missed: _Optional[_Union[FeedMissed, _Mapping]] = ..., partial: bool = ..., paused: bool = ...) -> None: ...

class FeedLag(_message.Message):
    __slots__ = ("sources", "records", "age", "error", "incomplete")
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    AGE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    sources: int
    records: int
    age: _duration_pb2.Duration
    error: str
    incomplete: bool
    def __init__(self, sources: _Optional[int] = ..., records: _Optional[int] = ..., age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., error: _Optional[str] = ..., incomplete: bool = ...) -> None: ...

class FeedMissed(_message.Message):
    __slots__ = ("deleted", "removed", "last_time", "last_source")
    DELETED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    LAST_TIME_FIELD_NUMBER: _ClassVar[int]
    LAST_SOURCE_FIELD_NUMBER: _ClassVar[int]
    deleted: int
    removed: int
    last_time: _timestamp_pb2.Timestamp
    last_source: str
    def __init__(self, deleted: _Optional[int] = ..., removed: _Optional[int] = ..., last_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_source: _Optional[str] = ...) -> None: ...
