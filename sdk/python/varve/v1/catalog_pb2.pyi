from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Namespace(_message.Message):
    __slots__ = ("name", "settings", "create_time", "revision", "unsaved")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    UNSAVED_FIELD_NUMBER: _ClassVar[int]
    name: str
    settings: NamespaceSettings
    create_time: _timestamp_pb2.Timestamp
    revision: int
    unsaved: bool
    def __init__(self, name: _Optional[str] = ..., settings: _Optional[_Union[NamespaceSettings, _Mapping]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., revision: _Optional[int] = ..., unsaved: bool = ...) -> None: ...

class NamespaceSettings(_message.Message):
    __slots__ = ("create_on_append", "create_on_read", "default_shards", "streams", "default_ttl", "require_group_scopes")
    CREATE_ON_APPEND_FIELD_NUMBER: _ClassVar[int]
    CREATE_ON_READ_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_SHARDS_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_TTL_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_GROUP_SCOPES_FIELD_NUMBER: _ClassVar[int]
    create_on_append: bool
    create_on_read: bool
    default_shards: int
    streams: StreamSettings
    default_ttl: _duration_pb2.Duration
    require_group_scopes: bool
    def __init__(self, create_on_append: bool = ..., create_on_read: bool = ..., default_shards: _Optional[int] = ..., streams: _Optional[_Union[StreamSettings, _Mapping]] = ..., default_ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., require_group_scopes: bool = ...) -> None: ...

class Stream(_message.Message):
    __slots__ = ("name", "incarnation", "shards", "settings", "effective", "create_time", "revision", "content_type", "ttl", "expire_time", "closed", "unsaved", "feed", "copying", "grown")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    UNSAVED_FIELD_NUMBER: _ClassVar[int]
    FEED_FIELD_NUMBER: _ClassVar[int]
    COPYING_FIELD_NUMBER: _ClassVar[int]
    GROWN_FIELD_NUMBER: _ClassVar[int]
    name: str
    incarnation: int
    shards: int
    settings: StreamSettings
    effective: StreamSettings
    create_time: _timestamp_pb2.Timestamp
    revision: int
    content_type: str
    ttl: _duration_pb2.Duration
    expire_time: _timestamp_pb2.Timestamp
    closed: bool
    unsaved: bool
    feed: Feed
    copying: bool
    grown: bool
    def __init__(self, name: _Optional[str] = ..., incarnation: _Optional[int] = ..., shards: _Optional[int] = ..., settings: _Optional[_Union[StreamSettings, _Mapping]] = ..., effective: _Optional[_Union[StreamSettings, _Mapping]] = ..., create_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., revision: _Optional[int] = ..., content_type: _Optional[str] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., expire_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., closed: bool = ..., unsaved: bool = ..., feed: _Optional[_Union[Feed, _Mapping]] = ..., copying: bool = ..., grown: bool = ...) -> None: ...

class Feed(_message.Message):
    __slots__ = ("patterns", "omit_values")
    PATTERNS_FIELD_NUMBER: _ClassVar[int]
    OMIT_VALUES_FIELD_NUMBER: _ClassVar[int]
    patterns: _containers.RepeatedScalarFieldContainer[str]
    omit_values: bool
    def __init__(self, patterns: _Optional[_Iterable[str]] = ..., omit_values: bool = ...) -> None: ...

class StreamSettings(_message.Message):
    __slots__ = ("max_record_bytes", "segment_bytes", "segment_age", "producers_max", "retention_age", "retention_bytes", "retention_records", "compact", "compaction_lag", "delete_retention", "index_bytes", "unlimited_age", "unlimited_bytes", "max_batch_bytes", "table", "ack_archive", "max_compaction_lag")
    MAX_RECORD_BYTES_FIELD_NUMBER: _ClassVar[int]
    SEGMENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    SEGMENT_AGE_FIELD_NUMBER: _ClassVar[int]
    PRODUCERS_MAX_FIELD_NUMBER: _ClassVar[int]
    RETENTION_AGE_FIELD_NUMBER: _ClassVar[int]
    RETENTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    RETENTION_RECORDS_FIELD_NUMBER: _ClassVar[int]
    COMPACT_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_LAG_FIELD_NUMBER: _ClassVar[int]
    DELETE_RETENTION_FIELD_NUMBER: _ClassVar[int]
    INDEX_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNLIMITED_AGE_FIELD_NUMBER: _ClassVar[int]
    UNLIMITED_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_BATCH_BYTES_FIELD_NUMBER: _ClassVar[int]
    TABLE_FIELD_NUMBER: _ClassVar[int]
    ACK_ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    MAX_COMPACTION_LAG_FIELD_NUMBER: _ClassVar[int]
    max_record_bytes: int
    segment_bytes: int
    segment_age: _duration_pb2.Duration
    producers_max: int
    retention_age: _duration_pb2.Duration
    retention_bytes: int
    retention_records: int
    compact: bool
    compaction_lag: _duration_pb2.Duration
    delete_retention: _duration_pb2.Duration
    index_bytes: int
    unlimited_age: bool
    unlimited_bytes: bool
    max_batch_bytes: int
    table: bool
    ack_archive: bool
    max_compaction_lag: _duration_pb2.Duration
    def __init__(self, max_record_bytes: _Optional[int] = ..., segment_bytes: _Optional[int] = ..., segment_age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., producers_max: _Optional[int] = ..., retention_age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retention_bytes: _Optional[int] = ..., retention_records: _Optional[int] = ..., compact: bool = ..., compaction_lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., delete_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., index_bytes: _Optional[int] = ..., unlimited_age: bool = ..., unlimited_bytes: bool = ..., max_batch_bytes: _Optional[int] = ..., table: bool = ..., ack_archive: bool = ..., max_compaction_lag: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CreateNamespaceRequest(_message.Message):
    __slots__ = ("namespace", "request_id", "settings")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    request_id: str
    settings: NamespaceSettings
    def __init__(self, namespace: _Optional[str] = ..., request_id: _Optional[str] = ..., settings: _Optional[_Union[NamespaceSettings, _Mapping]] = ...) -> None: ...

class CreateNamespaceResponse(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: Namespace
    def __init__(self, namespace: _Optional[_Union[Namespace, _Mapping]] = ...) -> None: ...

class GetNamespaceRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class GetNamespaceResponse(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: Namespace
    def __init__(self, namespace: _Optional[_Union[Namespace, _Mapping]] = ...) -> None: ...

class ListNamespacesRequest(_message.Message):
    __slots__ = ("prefix", "page_size", "page_token")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    page_size: int
    page_token: str
    def __init__(self, prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListNamespacesResponse(_message.Message):
    __slots__ = ("namespaces", "next_page_token")
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespaces: _containers.RepeatedCompositeFieldContainer[Namespace]
    next_page_token: str
    def __init__(self, namespaces: _Optional[_Iterable[_Union[Namespace, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class UpdateNamespaceRequest(_message.Message):
    __slots__ = ("namespace", "settings", "revision", "confirm")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    settings: NamespaceSettings
    revision: int
    confirm: bool
    def __init__(self, namespace: _Optional[str] = ..., settings: _Optional[_Union[NamespaceSettings, _Mapping]] = ..., revision: _Optional[int] = ..., confirm: bool = ...) -> None: ...

class UpdateNamespaceResponse(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: Namespace
    def __init__(self, namespace: _Optional[_Union[Namespace, _Mapping]] = ...) -> None: ...

class DeleteNamespaceRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class DeleteNamespaceResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CreateStreamRequest(_message.Message):
    __slots__ = ("stream", "request_id", "shards", "settings", "content_type", "ttl", "expire_time")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_TIME_FIELD_NUMBER: _ClassVar[int]
    stream: str
    request_id: str
    shards: int
    settings: StreamSettings
    content_type: str
    ttl: _duration_pb2.Duration
    expire_time: _timestamp_pb2.Timestamp
    def __init__(self, stream: _Optional[str] = ..., request_id: _Optional[str] = ..., shards: _Optional[int] = ..., settings: _Optional[_Union[StreamSettings, _Mapping]] = ..., content_type: _Optional[str] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., expire_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class CreateStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: Stream
    def __init__(self, stream: _Optional[_Union[Stream, _Mapping]] = ...) -> None: ...

class GetStreamRequest(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    def __init__(self, stream: _Optional[str] = ...) -> None: ...

class GetStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: Stream
    def __init__(self, stream: _Optional[_Union[Stream, _Mapping]] = ...) -> None: ...

class ListStreamsRequest(_message.Message):
    __slots__ = ("namespace", "prefix", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    prefix: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListStreamsResponse(_message.Message):
    __slots__ = ("streams", "next_page_token")
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    streams: _containers.RepeatedCompositeFieldContainer[Stream]
    next_page_token: str
    def __init__(self, streams: _Optional[_Iterable[_Union[Stream, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class UpdateStreamRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "settings", "revision", "confirm")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    settings: StreamSettings
    revision: int
    confirm: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., settings: _Optional[_Union[StreamSettings, _Mapping]] = ..., revision: _Optional[int] = ..., confirm: bool = ...) -> None: ...

class UpdateStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: Stream
    def __init__(self, stream: _Optional[_Union[Stream, _Mapping]] = ...) -> None: ...

class DeleteStreamRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "whole")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    WHOLE_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    whole: bool
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., whole: bool = ...) -> None: ...

class DeleteStreamResponse(_message.Message):
    __slots__ = ("incarnation", "safe", "old_versions_kept", "feeds", "copies_gone_time", "dead_letters_pending", "undeleted_copies")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SAFE_FIELD_NUMBER: _ClassVar[int]
    OLD_VERSIONS_KEPT_FIELD_NUMBER: _ClassVar[int]
    FEEDS_FIELD_NUMBER: _ClassVar[int]
    COPIES_GONE_TIME_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_PENDING_FIELD_NUMBER: _ClassVar[int]
    UNDELETED_COPIES_FIELD_NUMBER: _ClassVar[int]
    incarnation: int
    safe: bool
    old_versions_kept: bool
    feeds: _containers.RepeatedScalarFieldContainer[str]
    copies_gone_time: _timestamp_pb2.Timestamp
    dead_letters_pending: bool
    undeleted_copies: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, incarnation: _Optional[int] = ..., safe: bool = ..., old_versions_kept: bool = ..., feeds: _Optional[_Iterable[str]] = ..., copies_gone_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., dead_letters_pending: bool = ..., undeleted_copies: _Optional[_Iterable[str]] = ...) -> None: ...
