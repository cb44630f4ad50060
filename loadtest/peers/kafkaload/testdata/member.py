"""Keeps joining and leaving a group. incremental.go describes the arguments and the output."""

import random
import sys
import time
from functools import partial

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition


def report(event: str, _: Consumer, partitions: list[TopicPartition]) -> None:
    for p in partitions:
        print(event, p.partition, time.time_ns() // 1_000_000, '""', flush=True)


brokers, topic, group, seed = sys.argv[1:]
random.seed(seed)
while True:
    consumer = Consumer(
        {"bootstrap.servers": brokers, "group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([topic], partial(report, "assigned"), partial(report, "revoked"), partial(report, "lost"))
    end = time.monotonic() + random.uniform(8, 20)
    while time.monotonic() < end:
        if (m := consumer.poll(0.1)) is None:
            continue
        if (error := m.error()) and error.code() == KafkaError.NOT_COORDINATOR:
            # librdkafka reports this when the coordinator moves during all of its attempts to fetch the positions.
            print(error, file=sys.stderr)
            break
        if error:
            raise KafkaException(error)
        print("record", m.partition(), m.offset(), f'"{m.value().decode()}"', flush=True)
    consumer.close()
