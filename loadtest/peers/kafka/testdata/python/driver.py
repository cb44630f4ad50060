"""Drives confluent-kafka. driver_test.go describes the requests and responses."""

import json
import sys
import threading
import time

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)

members: dict[str, "Member"] = {}
readers: dict[str, Consumer] = {}


def on_error(error):
    """Makes poll raise a refused login, which the client would otherwise retry without end."""
    if error.code() == KafkaError._AUTHENTICATION:
        raise KafkaException(error)


def config(r):
    settings = {"bootstrap.servers": sys.argv[1], "error_cb": on_error}
    if login := r["login"]:
        settings |= {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": login["ca"],
            "sasl.mechanism": login["mechanism"],
        }
        if login["mechanism"] != "OAUTHBEARER":
            settings |= {"sasl.username": login["user"], "sasl.password": login["token"]}
        else:
            settings["oauth_cb"] = lambda _: (login["token"], time.time() + 3600)
    return settings


def text(data):
    return None if data is None else data.decode()


def decode(m):
    if m.error():
        raise KafkaException(m.error())
    return {
        "partition": m.partition(),
        "offset": m.offset(),
        "time": m.timestamp()[1],
        "key": text(m.key()),
        "value": text(m.value()),
        "headers": [[k, text(v)] for k, v in m.headers()],
    }


class Member(threading.Thread):
    def __init__(self, r):
        super().__init__(daemon=True)
        settings = {"group.id": r["group"], "auto.offset.reset": "earliest"}
        if r["protocol"]:
            settings["group.protocol"] = r["protocol"]
        self.consumer = Consumer(config(r) | settings)
        self.consumer.subscribe([r["topic"]])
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
        message = self.consumer.poll(0.1)
        if message is not None:
            self.records.append(decode(message))
            # A commit without a message fails if the automatic one has just left nothing to commit.
            self.consumer.commit(message, asynchronous=False)
        self.assigned = [p.partition for p in self.consumer.assignment()]


def transact(r):
    producer = Producer(config(r) | {"transactional.id": "payments"})
    producer.init_transactions()
    for i in range(r["count"]):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce(r["topic"], str(i), partition=partition)
        producer.flush()
        if i % 2 == 1:
            producer.commit_transaction()
        else:
            producer.abort_transaction()
    return {}


def read(r):
    if r["member"] not in readers:
        settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
        readers[r["member"]] = Consumer(config(r) | settings)
        readers[r["member"]].assign([TopicPartition(r["topic"], 0, 0)])
    return {"records": [decode(readers[r["member"]].poll()) for _ in range(r["count"])]}


def produce(r):
    producer = Producer(config(r) | {"compression.type": r["codec"]})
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


def topics(admin):
    while True:
        try:
            return admin.list_topics(timeout=1).topics
        except KafkaException:
            admin.poll(0)


def administer(admin, r):
    op, topic = r["op"], r["topic"]
    if op == "seek":
        spec = {TopicPartition(topic, r["partition"]): OffsetSpec.for_timestamp(r["time"])}
        return {"offsets": [result(admin.list_offsets(spec)).offset]}
    if op == "describe":
        configs = result(admin.describe_configs([ConfigResource("topic", topic)]))
        return {"count": len(topics(admin)[topic].partitions), "retention": configs["retention.ms"].value}
    if op == "topics":
        return {"names": list(topics(admin))}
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
    elif op == "acls":
        every = AclBindingFilter(
            ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
        )
        admin.describe_acls(every).result()
    else:
        raise ValueError(f"unknown operation {op}")
    return {}


def handle(r):
    op, name = r["op"], r["member"]
    if op == "produce":
        return produce(r)
    if op == "read":
        return read(r)
    if op == "transaction":
        return transact(r)
    if op == "join":
        members[name] = Member(r)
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
    return administer(AdminClient(config(r)), r)


for line in sys.stdin:
    try:
        response = handle(json.loads(line))
    except Exception as e:  # noqa: BLE001 (the Go test judges every failure)
        response = {"error": repr(e)}
    print(json.dumps(response), flush=True)
