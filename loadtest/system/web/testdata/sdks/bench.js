// Appends or reads records of 1 KiB with one client, and prints the records a second.

import { randomBytes } from "node:crypto";
import kafkajs from "kafkajs";
import { connect } from "varve";

const [mode, address, topic] = process.argv.slice(2);
const count = Number(process.argv[5]);
const value = randomBytes(1024);
const kafka = new kafkajs.Kafka({ brokers: address.split(","), logLevel: kafkajs.logLevel.ERROR });
let [began, left] = [performance.now(), count * value.length];

await {
  async "varve-append"() {
    const producer = connect(address).stream(topic).producer();
    for (let i = 0; i < count; i++) await producer.send(value, { key: String(i) });
    await producer.flush();
  },
  async "varve-read"() {
    for await (const record of connect(address).stream(topic).read()) left -= record.value.length;
    if (left !== 0) throw new Error(`${left} bytes are missing`);
  },
  async "kafka-append"() { // kafkajs leaves batching to its caller.
    const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1 });
    await producer.connect();
    for (let i = 0; i < count; i += 1000) await producer.send({ topic, messages: Array.from({ length: 1000 }, (_, j) => ({ key: String(i + j), value })) });
  },
  async "kafka-read"() {
    const consumer = kafka.consumer({ groupId: `group-${process.pid}`, maxWaitTimeInMs: 100 });
    consumer.on(consumer.events.GROUP_JOIN, () => (began = performance.now()));
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await new Promise((resolve) => consumer.run({ autoCommit: false, eachMessage: ({ message }) => (left -= message.value.length) === 0 && resolve() }));
  },
}[mode]();
console.log((1000 * count) / (performance.now() - began));
process.exit();
