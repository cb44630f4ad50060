from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from varve.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class JoinGroupRequest(_message.Message):
    __slots__ = ("group", "streams", "member", "client", "session_timeout", "release_timeout", "incarnations")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    RELEASE_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    INCARNATIONS_FIELD_NUMBER: _ClassVar[int]
    group: str
    streams: _containers.RepeatedScalarFieldContainer[str]
    member: str
    client: str
    session_timeout: _duration_pb2.Duration
    release_timeout: _duration_pb2.Duration
    incarnations: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group: _Optional[str] = ..., streams: _Optional[_Iterable[str]] = ..., member: _Optional[str] = ..., client: _Optional[str] = ..., session_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., release_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., incarnations: _Optional[_Iterable[int]] = ...) -> None: ...

class JoinGroupResponse(_message.Message):
    __slots__ = ("member",)
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    member: GroupMember
    def __init__(self, member: _Optional[_Union[GroupMember, _Mapping]] = ...) -> None: ...

class GroupMember(_message.Message):
    __slots__ = ("id", "client", "generation", "streams", "incarnations", "assigned", "revoked", "session_timeout", "initial_shards")
    ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    INCARNATIONS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    INITIAL_SHARDS_FIELD_NUMBER: _ClassVar[int]
    id: str
    client: str
    generation: int
    streams: _containers.RepeatedScalarFieldContainer[str]
    incarnations: _containers.RepeatedScalarFieldContainer[int]
    assigned: _containers.RepeatedCompositeFieldContainer[ShardGrant]
    revoked: _containers.RepeatedCompositeFieldContainer[ShardGrant]
    session_timeout: _duration_pb2.Duration
    initial_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, id: _Optional[str] = ..., client: _Optional[str] = ..., generation: _Optional[int] = ..., streams: _Optional[_Iterable[str]] = ..., incarnations: _Optional[_Iterable[int]] = ..., assigned: _Optional[_Iterable[_Union[ShardGrant, _Mapping]]] = ..., revoked: _Optional[_Iterable[_Union[ShardGrant, _Mapping]]] = ..., session_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., initial_shards: _Optional[_Iterable[int]] = ...) -> None: ...

class ShardGrant(_message.Message):
    __slots__ = ("stream", "shard", "generation")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    stream: str
    shard: int
    generation: int
    def __init__(self, stream: _Optional[str] = ..., shard: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("group", "streams", "member", "released", "generation", "wait", "finished")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    group: str
    streams: _containers.RepeatedScalarFieldContainer[str]
    member: str
    released: _containers.RepeatedCompositeFieldContainer[ShardGrant]
    generation: int
    wait: _duration_pb2.Duration
    finished: _containers.RepeatedCompositeFieldContainer[FinishedOffset]
    def __init__(self, group: _Optional[str] = ..., streams: _Optional[_Iterable[str]] = ..., member: _Optional[str] = ..., released: _Optional[_Iterable[_Union[ShardGrant, _Mapping]]] = ..., generation: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., finished: _Optional[_Iterable[_Union[FinishedOffset, _Mapping]]] = ...) -> None: ...

class FinishedOffset(_message.Message):
    __slots__ = ("grant", "offset")
    GRANT_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    grant: ShardGrant
    offset: int
    def __init__(self, grant: _Optional[_Union[ShardGrant, _Mapping]] = ..., offset: _Optional[int] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("member",)
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    member: GroupMember
    def __init__(self, member: _Optional[_Union[GroupMember, _Mapping]] = ...) -> None: ...

class LeaveGroupRequest(_message.Message):
    __slots__ = ("group", "streams", "member")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    group: str
    streams: _containers.RepeatedScalarFieldContainer[str]
    member: str
    def __init__(self, group: _Optional[str] = ..., streams: _Optional[_Iterable[str]] = ..., member: _Optional[str] = ...) -> None: ...

class LeaveGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CommitShardsRequest(_message.Message):
    __slots__ = ("group", "member", "stream", "incarnation", "commits", "rewind", "transaction")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    COMMITS_FIELD_NUMBER: _ClassVar[int]
    REWIND_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    group: str
    member: str
    stream: str
    incarnation: int
    commits: _containers.RepeatedCompositeFieldContainer[ShardCommit]
    rewind: bool
    transaction: _record_pb2.TransactionProducer
    def __init__(self, group: _Optional[str] = ..., member: _Optional[str] = ..., stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., commits: _Optional[_Iterable[_Union[ShardCommit, _Mapping]]] = ..., rewind: bool = ..., transaction: _Optional[_Union[_record_pb2.TransactionProducer, _Mapping]] = ...) -> None: ...

class ShardCommit(_message.Message):
    __slots__ = ("shard", "generation", "offset", "lineage", "metadata", "leader_epoch")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    shard: int
    generation: int
    offset: int
    lineage: int
    metadata: str
    leader_epoch: int
    def __init__(self, shard: _Optional[int] = ..., generation: _Optional[int] = ..., offset: _Optional[int] = ..., lineage: _Optional[int] = ..., metadata: _Optional[str] = ..., leader_epoch: _Optional[int] = ...) -> None: ...

class CommitShardsResponse(_message.Message):
    __slots__ = ("shards",)
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedCompositeFieldContainer[ShardProgress]
    def __init__(self, shards: _Optional[_Iterable[_Union[ShardProgress, _Mapping]]] = ...) -> None: ...

class ShardProgress(_message.Message):
    __slots__ = ("stream", "incarnation", "shard", "lineage", "offset", "commit_time", "start_offset", "tail", "lag", "metadata", "leader_epoch", "queue", "error", "unstable_at_tail", "finished_offset")
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    COMMIT_TIME_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    UNSTABLE_AT_TAIL_FIELD_NUMBER: _ClassVar[int]
    FINISHED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    stream: str
    incarnation: int
    shard: int
    lineage: int
    offset: int
    commit_time: _timestamp_pb2.Timestamp
    start_offset: int
    tail: int
    lag: int
    metadata: str
    leader_epoch: int
    queue: bool
    error: str
    unstable_at_tail: int
    finished_offset: int
    def __init__(self, stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., lineage: _Optional[int] = ..., offset: _Optional[int] = ..., commit_time: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., start_offset: _Optional[int] = ..., tail: _Optional[int] = ..., lag: _Optional[int] = ..., metadata: _Optional[str] = ..., leader_epoch: _Optional[int] = ..., queue: bool = ..., error: _Optional[str] = ..., unstable_at_tail: _Optional[int] = ..., finished_offset: _Optional[int] = ...) -> None: ...

class GetProgressRequest(_message.Message):
    __slots__ = ("group", "stream", "incarnation", "shards")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    group: str
    stream: str
    incarnation: int
    shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group: _Optional[str] = ..., stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., shards: _Optional[_Iterable[int]] = ...) -> None: ...

class GetProgressResponse(_message.Message):
    __slots__ = ("shards",)
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    shards: _containers.RepeatedCompositeFieldContainer[ShardProgress]
    def __init__(self, shards: _Optional[_Iterable[_Union[ShardProgress, _Mapping]]] = ...) -> None: ...

class DescribeGroupRequest(_message.Message):
    __slots__ = ("group", "streams")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    group: str
    streams: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group: _Optional[str] = ..., streams: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: ConsumerGroup
    def __init__(self, group: _Optional[_Union[ConsumerGroup, _Mapping]] = ...) -> None: ...

class ConsumerGroup(_message.Message):
    __slots__ = ("name", "generation", "streams", "members", "shards")
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    name: str
    generation: int
    streams: _containers.RepeatedScalarFieldContainer[str]
    members: _containers.RepeatedCompositeFieldContainer[GroupMember]
    shards: _containers.RepeatedCompositeFieldContainer[ShardProgress]
    def __init__(self, name: _Optional[str] = ..., generation: _Optional[int] = ..., streams: _Optional[_Iterable[str]] = ..., members: _Optional[_Iterable[_Union[GroupMember, _Mapping]]] = ..., shards: _Optional[_Iterable[_Union[ShardProgress, _Mapping]]] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ("namespace", "page_size", "page_token", "partition")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    page_size: int
    page_token: str
    partition: int
    def __init__(self, namespace: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., partition: _Optional[int] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[ConsumerGroup]
    next_page_token: str
    def __init__(self, groups: _Optional[_Iterable[_Union[ConsumerGroup, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    __slots__ = ("group", "streams")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    STREAMS_FIELD_NUMBER: _ClassVar[int]
    group: str
    streams: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, group: _Optional[str] = ..., streams: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ("positions",)
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    positions: int
    def __init__(self, positions: _Optional[int] = ...) -> None: ...

class StampCommitsRequest(_message.Message):
    __slots__ = ("group", "member", "stream", "incarnation", "grants")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    MEMBER_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    group: str
    member: str
    stream: str
    incarnation: int
    grants: _containers.RepeatedCompositeFieldContainer[ShardGrant]
    def __init__(self, group: _Optional[str] = ..., member: _Optional[str] = ..., stream: _Optional[str] = ..., incarnation: _Optional[int] = ..., grants: _Optional[_Iterable[_Union[ShardGrant, _Mapping]]] = ...) -> None: ...

class StampCommitsResponse(_message.Message):
    __slots__ = ("stamps",)
    STAMPS_FIELD_NUMBER: _ClassVar[int]
    stamps: _containers.RepeatedCompositeFieldContainer[CommitStamp]
    def __init__(self, stamps: _Optional[_Iterable[_Union[CommitStamp, _Mapping]]] = ...) -> None: ...

class CommitStamp(_message.Message):
    __slots__ = ("lineage", "generation")
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    lineage: int
    generation: int
    def __init__(self, lineage: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...
