"""A group's position passes offsets without records."""

import asyncio
import json
import time
from urllib.request import ProxyHandler, Request, build_opener

import pytest

import varve


def position(address: str, stream: str) -> int:
    url = f"http://{address.removeprefix('http://')}/varve.v1.GroupService/ListPositions"
    request = Request(url, json.dumps({"stream": stream, "group": "g"}).encode(), {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return sum(int(found.get("offset", 0)) for found in json.load(response).get("positions", []))


@pytest.mark.parametrize("auto_commit", [True, False])
def test_a_group_passes_purged_copies(address: str, client: varve.Client, name: str, auto_commit: bool) -> None:
    feed = client.stream(name)
    feed.create_feed(f"{name.removeprefix('default/')}/*")
    for count, source in enumerate(["kept", "purged"], 1):
        client.stream(f"{name}/{source}").append(source)
        list(feed.read(follow=True, limit=count))
    client.stream(f"{name}/purged").purge()

    async def main() -> None:
        async with varve.aio.connect(address) as other, other.group(name, "g", auto_commit=auto_commit) as group:
            assert (await anext(group)).text == "kept"
            await asyncio.sleep(1.5)
            assert position(address, name) == 0
            waiting = asyncio.ensure_future(anext(group))
            if not auto_commit:
                await asyncio.sleep(1.5)
                assert position(address, name) == 0
                await group.commit()
            deadline = time.monotonic() + 60
            while position(address, name) < 2:
                assert time.monotonic() < deadline, "the group never passes the gap"
                await asyncio.sleep(0.1)
            waiting.cancel()
        feed.trim(2)
        client.stream(f"{name}/purged").append("again")
        list(feed.read(follow=True, limit=1))
        client.stream(f"{name}/purged").purge()
        async with varve.aio.connect(address) as other, other.group(name, "g", auto_commit=auto_commit) as group:
            waiting = asyncio.ensure_future(anext(group))
            while position(address, name) < 3:
                assert time.monotonic() < deadline, "a member without records never passes the gap"
                await asyncio.sleep(0.1)
            waiting.cancel()

    asyncio.run(main())
