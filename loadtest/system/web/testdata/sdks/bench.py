"""Appends or reads records of 1 KiB with one client, and prints the records a second."""

import asyncio
import os
import sys
import time

import varve.aio
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

mode, address, stream, count = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
value = os.urandom(1024)


async def take(records):
    size = 0
    async for record in records:
        size += len(record.value)
        if size == count * len(value):
            return
    raise EOFError(f"the stream ends after {size} bytes")


async def main():
    match mode:
        case "varve-append":
            async with varve.aio.connect(address) as client, client.stream(stream).producer() as producer:
                for i in range(count):
                    await producer.send(value, key=b"%d" % i)
        case "varve-read":
            async with varve.aio.connect(address) as client:
                await take(client.stream(stream).read())
        case "kafka-append":
            kafka = AIOKafkaProducer(bootstrap_servers=address, enable_idempotence=True, max_batch_size=333_000)
            async with kafka:
                for i in range(count):
                    await kafka.send(stream, value, key=b"%d" % i)
        case "kafka-read":
            async with AIOKafkaConsumer(stream, bootstrap_servers=address, auto_offset_reset="earliest") as consumer:
                await take(consumer)


began = time.monotonic()
asyncio.run(main())
print(count / (time.monotonic() - began))
