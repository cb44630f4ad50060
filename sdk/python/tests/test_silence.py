import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import varve
import varve.aio


class Gateway:
    """A proxy that can slow its responses down, or accept the bytes of a connection and pass none."""

    def __init__(self, server: str) -> None:
        self.server, self.address = server, ""
        self.connections = 0
        self.first_working = 0  # The connections with lower numbers are silent.
        self.pause = 0.0  # After each 8 KiB of a response.

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = self.connections
        self.connections += 1

        async def copy(source: asyncio.StreamReader, to: asyncio.StreamWriter) -> None:
            with suppress(OSError):
                while data := await source.read(8192):
                    if number >= self.first_working:
                        to.write(data)
                    await asyncio.sleep(self.pause if to is writer else 0)
            to.close()

        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", int(self.server.rsplit(":", 1)[1]))
        with suppress(asyncio.CancelledError):
            await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))


@asynccontextmanager
async def gateway_to(server: str) -> AsyncIterator[Gateway]:
    gateway = Gateway(server)
    listener = await asyncio.start_server(gateway.serve, "127.0.0.1", 0)
    gateway.address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
    try:
        yield gateway
    finally:
        listener.close()


def test_a_call_and_a_follower_outlast_a_pool_of_silent_connections(address: str, name: str, stream: varve.Stream) -> None:
    async def main() -> None:
        async with gateway_to(address) as gateway, varve.aio.connect(gateway.address) as client:
            behind = client.stream(name)
            reader = behind.read(follow=True)
            await reader.open()
            following = asyncio.ensure_future(anext(reader))
            await asyncio.gather(*(behind.tail() for _ in range(10)))
            gateway.first_working = gateway.connections
            await behind.append("after")
            assert (await following).value == b"after"

    asyncio.run(main())


def test_a_call_goes_on_to_another_server(address: str, name: str, stream: varve.Stream) -> None:
    async def main() -> None:
        async with (
            gateway_to(address) as first,
            gateway_to(address) as second,
            varve.aio.connect([first.address, second.address], timeout=9) as client,
        ):
            await client.stream(name).append("before")
            (first if first.connections else second).first_working = 1000
            assert (await client.stream(name).append("after")).offset == 1

    asyncio.run(main())


def test_a_slow_response_outlasts_the_timeout(address: str, name: str, stream: varve.Stream) -> None:
    value = os.urandom(640 << 10)
    stream.append(value)

    async def main() -> None:
        async with gateway_to(address) as gateway, varve.aio.connect(gateway.address, timeout=6) as client:
            gateway.pause = 0.1
            assert [record.value async for record in client.stream(name).read()] == [value]

    asyncio.run(main())
