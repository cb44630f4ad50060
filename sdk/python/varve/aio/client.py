"""The entry point, and the calls that concern no single stream."""

from collections.abc import AsyncIterator, Sequence
from typing import Literal
from uuid import uuid4

from varve._pages import paged
from varve._transport import Authorities, Connection, Token, Transport, full_name
from varve.aio.folder import FolderEntry, list_folder
from varve.aio.group import Group
from varve.aio.prefix import DeleteResult, delete_streams
from varve.aio.producer import finish_producers, leave_loop, raise_unreported
from varve.aio.queue import Queue
from varve.aio.stream import Stream, StreamInfo
from varve.aio.table import Table
from varve.records import Seconds, Serializer, to_duration
from varve.v1 import catalog_pb2 as pb
from varve.v1.token_pb2 import CreateJwtRequest, CreateJwtResponse


def connect(
    servers: str | Sequence[str],
    *,
    token: Token = None,
    ca: Authorities = None,
    timeout: float = 30,
    serializer: Serializer | None = None,
) -> "Client":
    """Returns a client, which connects at its first call. It works in any event loop, and after a fork.

    servers: the addresses of one or more brokers, or of a proxy.
    token: a secret, or a function that returns one. It is called again when its token is refused.
    ca: a file with the cluster's CA. With it, or with an https:// address, the client uses TLS.
    timeout: the seconds for one call with its retries. Followers, groups, workers and watches retry for ever once they run.
    serializer: encodes the values of records and tables instead of JSON. Bytes, and None in a record, are stored as they are.
    """
    return Client(Transport(Connection(servers, token, ca, serializer, leave_loop), timeout))


class Client:
    """A connection to a cluster. A name without a namespace is in "default"."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def with_timeout(self, timeout: float) -> "Client":
        """Returns a view of this client with another time limit."""
        return Client(self._transport.within(timeout))

    def stream(self, name: str) -> Stream:
        return Stream(self._transport, full_name(name))

    def table(self, name: str) -> Table:
        return Table(self._transport, full_name(name))

    def queue(self, stream: str, name: str) -> Queue:
        return Queue(self._transport, full_name(stream), name)

    def group(
        self,
        stream: str | Sequence[str],
        name: str,
        *,
        start: Literal["earliest", "latest"] = "earliest",
        auto_commit: bool = True,
        session_timeout: Seconds | None = None,
        skip_trimmed: bool = False,
    ) -> Group:
        """Returns a member of a group that reads one stream, or several of one namespace. It waits until they exist.

        `start` applies to shards in which the group has no position. If records were deleted before the group read them,
        the loop raises `OutOfRange`, unless `skip_trimmed` is set.
        """
        if start not in ("earliest", "latest"):
            raise ValueError(f'start is {start!r}: use "earliest" or "latest"')
        streams = sorted({full_name(s) for s in ([stream] if isinstance(stream, str) else stream)})
        if len({s.split("/")[0] for s in streams}) != 1:
            raise ValueError(f"the streams are {streams}: give at least one, and all in the same namespace")
        return Group(self._transport, streams, name, start == "latest", auto_commit, session_timeout, skip_trimmed)

    @paged
    async def streams(self, namespace: str = "default", prefix: str = "") -> AsyncIterator[list[StreamInfo]]:
        request = pb.ListStreamsRequest(namespace=namespace, prefix=prefix, page_size=1000)
        while True:
            page = await self._transport.call("CatalogService/ListStreams", request, pb.ListStreamsResponse, "reads")
            yield [StreamInfo.of(stream) for stream in page.streams]
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    @paged
    def list_folder(self, prefix: str = "") -> AsyncIterator[list[FolderEntry]]:
        """Yields the streams and the folders directly under a prefix. A slash in a name ends the name of a folder.

        prefix: it begins with the namespace, as "app/users/" does. One without a slash lists namespaces as folders.
        """
        return list_folder(self._transport, prefix)

    async def delete_streams(self, prefix: str, *, purge: bool = False, dry_run: bool = False) -> DeleteResult:
        """Deletes all streams whose names begin with a prefix. After an error, repeat the call to delete the rest.

        prefix: a namespace and at least one more character, such as "app/users/ada/". "default/" is not implied.
            It ends in "/", or in a "*" that stands for any characters.
        purge: purges the streams as `Stream.purge` does, and also the names that are deleted already.
        dry_run: only returns what the call would delete.
        """
        return await delete_streams(self._transport, prefix, purge, dry_run)

    async def create_namespace(
        self, name: str, *, create_on_append: bool = False, default_ttl: Seconds | None = None, require_group_scopes: bool = False
    ) -> None:
        """Creates a namespace.

        default_ttl: the `ttl` of the streams that are created without one.
        require_group_scopes: a token needs a scope such as "group:NAMESPACE/NAME" to use a group or a queue.
        """
        settings = pb.NamespaceSettings(create_on_append=create_on_append, default_ttl=to_duration(default_ttl))
        if require_group_scopes:
            settings.require_group_scopes = True
        request = pb.CreateNamespaceRequest(namespace=name, request_id=uuid4().hex, settings=settings)
        await self._transport.call("CatalogService/CreateNamespace", request, pb.CreateNamespaceResponse, "idempotent")

    async def issue_jwt(self, scope: str, *more: str, ttl: Seconds | None = None) -> str:
        """Returns a short-lived token, such as one with the scope "read:jobs/42" for a browser."""
        request = CreateJwtRequest(scopes=[scope, *more], ttl=to_duration(ttl))
        return (await self._transport.call("TokenService/CreateJwt", request, CreateJwtResponse, "reads")).jwt

    async def close(self) -> None:
        """Flushes the producers, and closes the connections. It raises if records are dropped. Close groups first."""
        try:
            await finish_producers(self._transport.connection)
            raise_unreported(self._transport.connection)
        finally:
            await self._transport.connection.close()

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
