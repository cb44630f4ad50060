// Creates the objects that the tests look at, through the API.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { call, eventually } from "../cluster.mjs";

/** Texts that must be shown as text. */
export const hostile = {
  markup: "<img src=x onerror=alert(1)><script>alert(2)</script>",
  quotes: `"'><svg onload=alert(3)>&amp;\`\${alert(4)}`,
  url: "javascript:alert(5)",
  bidi: "invoice\u202egpj.exe",
  long: "W".repeat(20_000),
};

/** How the console shows hostile.bidi. */
export const shownBidi = "invoice\\u202egpj.exe";

export const binary = Buffer.from([0, 0xff, 0xfe, 0x3c, 0x62, 0x3e, 0x80]);

/** Names have few characters, but these mean something in a URL, and the second has the greatest length. */
export const oddName = "javascript:a=b+c@d";
export const longName = "W".repeat(249);

export const base64 = (data) => Buffer.from(data).toString("base64");

/**
 * Like call, but it tries again while the cluster is unavailable, as it is during an election. An append
 * gets a writer of its own, so that a second attempt does not store its records again.
 */
export async function api(method, request, options) {
  if (method === "StreamService/Append") request = { ...request, writer: { id: base64(randomUUID()) } };
  const { response, error } = await eventually(() => call(method, request, options).then((response) => ({ response }), (error) => {
    if (error.code === "unavailable") throw error;
    return { error };
  }));
  if (error) throw error;
  return response;
}

/** Waits until a call fails with a code. */
export function refused(code, method, request, options) {
  return eventually(() => assert.rejects(call(method, request, options), { code }));
}

/** Appends records, each given as a value or as [key, value, headers]. They were stored at or before the result's appendTime. */
export async function append(stream, records, shard = 0) {
  const { appendTime = new Date().toISOString() } = await api("StreamService/Append", { stream, shard, records: records.map((record) => {
    const [key, value, headers = {}] = Array.isArray(record) ? record : [undefined, record];
    return { key: key && base64(key), value: base64(value), headers: Object.entries(headers).map(([key, value]) => ({ key, value: base64(value) })) };
  }) });
  return { appendTime }; // The answer to a second attempt may lack the time.
}

export async function createStream(stream, { records, ...request } = {}) {
  await api("CatalogService/CreateStream", { stream, requestId: "create", ...request });
  if (records) await append(stream, records);
}

export async function createTable(table, entries) {
  await createStream(table, { settings: { compact: true } });
  if (entries.length === 0) return;
  const { results } = await api("TableService/BatchKeys", {
    table, operations: entries.map(([key, value]) => ({ kind: "KEY_OPERATION_KIND_PUT", key: base64(key), value: base64(value) })),
  });
  assert.deepEqual(results.filter((r) => r.error), []);
}

/** Adds a member whose session outlasts the test, and commits an offset in shard 0. */
export async function joinGroup(group, stream, { member, client, offset }) {
  const joined = await api("ConsumerService/JoinGroup", { group, streams: [stream], member, client, sessionTimeout: "1800s" });
  const { generation } = joined.member.assigned.find((grant) => !grant.shard);
  await api("ConsumerService/CommitShards", { group, member, stream, commits: [{ generation, offset }] });
}

/** Leases the next n records of a queue. */
export async function receive(queue, n) {
  const deliveries = [];
  await eventually(async () => {
    deliveries.push(...(await call("QueueService/Receive", { ...queue, maxRecords: n - deliveries.length, wait: "1s" })).deliveries ?? []);
    assert.equal(deliveries.length, n, "number of leased records");
  });
  return deliveries;
}

/** Creates a queue, and makes the stream's first n records its dead letters. */
export async function createQueue(queue, n, reason) {
  await api("QueueService/ConfigureQueue", { ...queue, settings: { lease: "3600s" } });
  await api("QueueService/Reject", { ...queue, receipts: (await receive(queue, n)).map((d) => d.receipt), reason });
  await eventually(async () => {
    const { deadLetters, shards } = await call("QueueService/DescribeQueue", queue);
    assert.deepEqual([deadLetters, shards[0].position], [String(n), String(n)]);
  });
}
