"""Runs one task of BenchmarkInterfaces, and prints the number of records and the seconds that they took."""

import asyncio
import itertools
import sys
import threading
import time
from collections.abc import Iterable

import varve

feature, server, name, group = sys.argv[1:5]
count, value = int(sys.argv[5]), sys.argv[6]
callers, handlers, limit = int(sys.argv[7]), int(sys.argv[8]), float(sys.argv[9])


def count_up_to(items: Iterable[object]) -> int:
    return sum(1 for _ in itertools.islice(items, count))


def work(client: varve.Client) -> int:
    stop, handled = threading.Event(), itertools.count(1)

    def handle(_: varve.Job) -> None:
        if next(handled) == count or time.perf_counter() - began > limit:
            stop.set()

    client.queue(name, group).work(handle, concurrency=handlers, stop=stop)
    return next(handled) - 1


async def call_concurrently() -> int:
    keys = iter(range(count))

    async def call(table: varve.aio.Table) -> int:
        calls = 0
        for key in keys:
            if feature == "put":
                await table.put(str(key), value)
            elif not await table.get(str(key)):
                raise KeyError(key)
            calls += 1
            if time.perf_counter() - began > limit:
                break
        return calls

    async with varve.aio.connect(server) as client:
        return sum(await asyncio.gather(*(call(client.table(name)) for _ in range(callers))))


def run(client: varve.Client) -> int:
    stream = client.stream(name)
    match feature:
        case "append":
            with stream.producer() as producer:
                for _ in range(count):
                    producer.send(value)
            return count
        case "read" | "follow":
            return count_up_to(stream.read(follow=feature == "follow"))
        case "backwards":
            return len(stream.read_backwards(limit=count))
        case "group":
            with client.group(name, group) as member:
                return count_up_to(member)
        case "queue":
            return work(client)
        case "list":
            return count_up_to(client.table(name).entries())
        case "watch":
            return count_up_to(client.table(name).watch())
    return asyncio.run(call_concurrently())


began = time.perf_counter()
with varve.connect(server) as connected:
    records = run(connected)
print(records, time.perf_counter() - began)
