from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import catalog_pb2 as _catalog_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DeleteStreamsRequest(_message.Message):
    __slots__ = ("prefix", "purge", "dry_run", "page_token")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PURGE_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    purge: bool
    dry_run: bool
    page_token: str
    def __init__(self, prefix: _Optional[str] = ..., purge: bool = ..., dry_run: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class DeleteStreamsResponse(_message.Message):
    __slots__ = ("streams", "next_page_token", "safe", "old_versions_kept", "feeds", "copies_gone_time", "dead_letters_pending", "undeleted_copies")
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    SAFE_FIELD_NUMBER: _ClassVar[int]
    OLD_VERSIONS_KEPT_FIELD_NUMBER: _ClassVar[int]
    FEEDS_FIELD_NUMBER: _ClassVar[int]
    COPIES_GONE_TIME_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_PENDING_FIELD_NUMBER: _ClassVar[int]
    UNDELETED_COPIES_FIELD_NUMBER: _ClassVar[int]
    streams: _containers.RepeatedCompositeFieldContainer[DeletedStream]
    next_page_token: str
    safe: bool
    old_versions_kept: bool
    feeds: _containers.RepeatedScalarFieldContainer[str]
    copies_gone_time: _timestamp_pb2.Timestamp
    dead_letters_pending: bool
    undeleted_copies: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, streams: _Optional[_Iterable[_Union[DeletedStream, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., safe: bool = ..., old_versions_kept: bool = ..., feeds: _Optional[_Iterable[str]] = ..., copies_gone_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., dead_letters_pending: bool = ..., undeleted_copies: _Optional[_Iterable[str]] = ...) -> None: ...

class DeletedStream(_message.Message):
    __slots__ = ("name", "incarnation", "deleted_before")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    DELETED_BEFORE_FIELD_NUMBER: _ClassVar[int]
    name: str
    incarnation: int
    deleted_before: bool
    def __init__(self, name: _Optional[str] = ..., incarnation: _Optional[int] = ..., deleted_before: bool = ...) -> None: ...

class ListFolderRequest(_message.Message):
    __slots__ = ("prefix", "page_size", "page_token")
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    prefix: str
    page_size: int
    page_token: str
    def __init__(self, prefix: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListFolderResponse(_message.Message):
    __slots__ = ("entries", "next_page_token")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[FolderEntry]
    next_page_token: str
    def __init__(self, entries: _Optional[_Iterable[_Union[FolderEntry, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class FolderEntry(_message.Message):
    __slots__ = ("name", "stream")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    name: str
    stream: _catalog_pb2.Stream
    def __init__(self, name: _Optional[str] = ..., stream: _Optional[_Union[_catalog_pb2.Stream, _Mapping]] = ...) -> None: ...
