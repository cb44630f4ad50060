import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { hostname } from "node:os";
import { pid } from "node:process";
import { test } from "node:test";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { Postpone } from "varve";
import { QueueService } from "../dist/gen/varve/v1/queue_pb.js";
import { fixture, until, work } from "./setup.js";

const { fetch } = globalThis;
const methods = QueueService.method;
/** Returns a fixture that uses other functions than fetch for some methods. */
const faulty = (faults) => fixture({ fetch: (url, request) => (faults[url.split("/").at(-1)] ?? fetch)(url, request) });
const hang = (_, { signal }) => once(signal, "abort").then(() => signal.throwIfAborted());
const changing = (schema, fields) => (url, request) => fetch(url, { ...request, body: toBinary(schema, { ...fromBinary(schema, request.body), ...fields }) });
const reaches = (queue, position, state) => until(async () => (await queue.status(position)).state === state);

test("a status is valid JSON, and bad arguments are refused", async () => {
  const { stream, queue } = fixture();
  const due = new Date(Date.now() + 3_600_000);
  const position = await stream.append(1, { delay: due });
  await queue.configure({});
  assert.equal(JSON.parse(JSON.stringify(await queue.status({ shard: 0, offset: 0 }))).dueTime, due.toISOString());
  for (const bad of [undefined, 0n, {}, JSON.stringify(position), { shard: 0, offset: "" }, { shard: 0, offset: -1 }, { shard: 0, offset: 2 ** 60 }]) {
    await assert.rejects(queue.cancel(bad), /what append returned/);
  }
  for (const copy of [{ ...position }, globalThis.structuredClone(position)]) {
    await assert.rejects(queue.cancel(copy), /no incarnation/);
    await assert.rejects(queue.retryNow(copy), /no incarnation/);
  }
  await assert.rejects(queue.cancel({ ...position.toJSON(), lineage: position.lineage + 1n }), { code: "rewound" });
  assert.throws(() => new Postpone(), /7 days/);
  assert.throws(() => stream.producer({ compression: "gzip" }), /zstd/);
});

test("an acknowledgement passes a hung broker within the lease", async (t) => {
  let acks = 0;
  const { stream, queue } = faulty({ Ack: (...args) => (acks++ ? fetch : hang)(...args) });
  const [position, attempts] = [await stream.append(1), []];
  await queue.configure({ leaseMs: 9000 });
  work(t, queue, (job) => attempts.push(job.attempt));
  await reaches(queue, position, "done");
  assert.deepEqual(attempts, [1]);
});

test("a job that was given up loses no attempt", async (t) => {
  let extension;
  const { stream, queue } = faulty({
    async Extend(url, request) { // The lease lasts longer than the worker knows, as under a new leader.
      extension = request.body;
      await changing(methods.extend.input, { lease: { $typeName: "google.protobuf.Duration", seconds: 600n, nanos: 0 } })(url, request);
      throw new Error("the answer is lost");
    },
  });
  const [position, attempts] = [await stream.append(1), []];
  await queue.configure({ leaseMs: 4000 });
  work(t, queue, (job) => attempts.push(job.attempt) === 1 && hang("", job));
  await reaches(queue, position, "done");
  assert.deepEqual(attempts, [1, 1]);
  assert.ok(Buffer.from(extension).includes(`${hostname()}-${pid}-`));
});
