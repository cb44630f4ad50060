"""Drives confluent-kafka. driver_test.go describes the requests and responses."""

import json
import sys
import threading

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)

CONFIG = {"bootstrap.servers": sys.argv[1]}
members = {}


def text(data):
    return None if data is None else data.decode()


class Member(threading.Thread):
    def __init__(self, group, topic):
        super().__init__(daemon=True)
        self.consumer = Consumer({**CONFIG, "group.id": group, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([topic])
        self.assigned, self.records, self.error = [], [], ""
        self.leaving = threading.Event()

    def run(self):
        try:
            while not self.leaving.is_set():
                self.poll()
            self.consumer.close()
        except KafkaException as e:
            self.error = str(e)

    def poll(self):
        messages = self.consumer.consume(100, timeout=0.1)
        self.assigned = [p.partition for p in self.consumer.assignment()]
        for m in messages:
            if m.error():
                raise KafkaException(m.error())
            self.records.append(
                {
                    "partition": m.partition(),
                    "offset": m.offset(),
                    "time": m.timestamp()[1],
                    "key": text(m.key()),
                    "value": text(m.value()),
                    "headers": [[k, text(v)] for k, v in m.headers()],
                }
            )
        if messages:
            self.consumer.commit(asynchronous=False)


def produce(r):
    producer = Producer({**CONFIG, "compression.type": r["codec"]})
    reports = {}
    for i, record in enumerate(r["records"]):
        producer.produce(
            r["topic"],
            key=record["key"],
            value=record["value"],
            partition=record["partition"],
            timestamp=record["time"],
            headers=[tuple(h) for h in record["headers"]],
            on_delivery=lambda error, message, i=i: reports.update({i: (error, message.offset())}),
        )
    producer.flush()
    for error, _ in reports.values():
        if error:
            raise KafkaException(error)
    return {"offsets": [reports[i][1] for i in sorted(reports)]}


def result(futures):
    (future,) = futures.values()
    return future.result()


def administer(admin, r):
    op, topic = r["op"], r["topic"]
    if op == "seek":
        spec = {TopicPartition(topic, r["partition"]): OffsetSpec.for_timestamp(r["time"])}
        return {"offsets": [result(admin.list_offsets(spec)).offset]}
    if op == "describe":
        config = result(admin.describe_configs([ConfigResource("topic", topic)]))
        return {"count": len(admin.list_topics().topics[topic].partitions), "retention": config["retention.ms"].value}
    if op == "topics":
        return {"names": list(admin.list_topics().topics)}
    if op == "groups":
        listed = admin.list_consumer_groups().result()
        if listed.errors:
            raise KafkaException(listed.errors[0])
        return {"names": [g.group_id for g in listed.valid]}
    if op == "positions":
        wanted = ConsumerGroupTopicPartitions(r["group"], [TopicPartition(topic, p) for p in range(r["count"])])
        found = result(admin.list_consumer_group_offsets([wanted])).topic_partitions
        return {"offsets": [p.offset for p in sorted(found, key=lambda p: p.partition)]}
    if op == "create":
        result(admin.create_topics([NewTopic(topic, r["count"], config={"retention.ms": r["retention"]})]))
    elif op == "configure":
        entry = ConfigEntry("retention.ms", r["retention"], incremental_operation=AlterConfigOpType.SET)
        result(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))
    elif op == "grow":
        result(admin.create_partitions([NewPartitions(topic, r["count"])]))
    elif op == "trim":
        result(admin.delete_records([TopicPartition(topic, r["partition"], r["offset"])]))
    elif op == "delete":
        result(admin.delete_topics([topic]))
    elif op == "delete-group":
        result(admin.delete_consumer_groups([r["group"]]))
    else:
        raise ValueError(f"unknown operation {op}")
    return {}


def handle(r):
    op, name = r["op"], r["member"]
    if op == "produce":
        return produce(r)
    if op == "join":
        members[name] = Member(r["group"], r["topic"])
        members[name].start()
        return {}
    if op == "state":
        m = members[name]
        return {"assigned": m.assigned, "records": list(m.records), "error": m.error}
    if op == "leave":
        m = members.pop(name)
        m.leaving.set()
        m.join()
        return {"error": m.error}
    return administer(AdminClient(CONFIG), r)


for line in sys.stdin:
    try:
        response = handle(json.loads(line))
    except Exception as e:
        response = {"error": repr(e)}
    print(json.dumps(response), flush=True)
