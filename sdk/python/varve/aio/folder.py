"""Lists streams by the slashes in their names."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

from varve._transport import Transport
from varve.aio.stream import StreamInfo
from varve.v1.prefix_pb2 import ListFolderRequest, ListFolderResponse


@dataclass(frozen=True)
class FolderEntry:
    """A stream or a folder."""

    name: str
    """The full name. That of a folder ends in a slash, and is the prefix that lists it."""
    stream: StreamInfo | None
    """It is None for a folder."""


async def list_folder(transport: Transport, prefix: str) -> AsyncIterator[list[FolderEntry]]:
    request = ListFolderRequest(prefix=prefix, page_size=1000)
    while True:
        page = await transport.call("PrefixService/ListFolder", request, ListFolderResponse, "reads")
        yield [FolderEntry(e.name, StreamInfo.of(e.stream) if e.HasField("stream") else None) for e in page.entries]
        if not page.next_page_token:
            return
        request.page_token = page.next_page_token
