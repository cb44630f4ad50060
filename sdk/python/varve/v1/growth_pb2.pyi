from varve.v1 import catalog_pb2 as _catalog_pb2
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GrowStreamRequest(_message.Message):
    __slots__ = ("stream", "incarnation", "shards")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shards: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shards: _Optional[int] = ...) -> None: ...

class GrowStreamResponse(_message.Message):
    __slots__ = ("stream",)
    STREAM_FIELD_NUMBER: _ClassVar[int]
    stream: _catalog_pb2.Stream
    def __init__(self, stream: _Optional[_Union[_catalog_pb2.Stream, _Mapping]] = ...) -> None: ...
