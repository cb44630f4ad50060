/* global fetch, performance */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deserialize, serialize } from "node:v8";
import { runInNewContext } from "node:vm";
import { all, fixture, numbered, program, range, until, values, work } from "./setup.js";

const roundTrip = (value) => JSON.parse(JSON.stringify(value));

test("a producer outlasts an outage of minutes, unless it has its own timeout", async (t) => {
  const now = performance.now.bind(performance);
  let [down, skipped] = [true, 0];
  t.mock.method(performance, "now", () => now() + skipped);
  const { stream } = fixture({
    timeoutMs: 20_000,
    fetch(...args) {
      if (!down) return fetch(...args);
      skipped += 60_000;
      throw new Error("outage");
    },
  });
  const [patient, limited] = [stream.producer(), stream.producer({ timeoutMs: 1000 })];
  await patient.send(1);
  await limited.send(2);
  await assert.rejects(limited.flush(), { code: "deadline_exceeded" });
  await assert.rejects(patient.flush({ timeoutMs: 10 }), { code: "deadline_exceeded" });
  await patient.send(3);
  down = false;
  await patient.flush();
  assert.deepEqual(values(await all(stream.read())), [1, 3]);
});

test("a producer names the records that failed", async () => {
  const [{ stream }, other] = [fixture(), fixture()];
  const producer = stream.producer();
  await producer.send(0);
  await producer.flush();
  await stream.closeStream();
  for (const value of [1, 2, 3]) await producer.send(value, { key: "k", headers: { h: "v" } });
  await assert.rejects(producer.flush(), { code: "stream_closed" });
  assert.deepEqual(roundTrip(producer.failed), ["1", "2", "3"].map((value) => ({ key: "k", value, headers: [["h", "v"]], mayHaveApplied: false })));
  await other.stream.appendMany(producer.failed);
  assert.deepEqual([values(await all(other.stream.read())), other.warnings], [[1, 2, 3], []]);
});

test("an exit stores the accepted records or reports them", async () => {
  const { stream } = fixture();
  const send = "const producer = stream.producer(); await producer.send(1); await producer.send(2);";
  assert.deepEqual(await program(stream, send), { status: 0, stderr: "" });
  assert.equal(await stream.tail(), 2n);
  await stream.closeStream();
  for (const [end, want] of [["process.exit(0)", 1], ["process.exit(7)", 7], ["", 1], ["await producer.flush().catch(() => {})", 0]]) {
    const { status, stderr } = await program(stream, send + end);
    assert.equal(status, want, `the status after "${end}"`);
    assert.match(stderr, /last 2 records/);
  }
});

test("results can be appended again and written as JSON", async () => {
  const { client, stream, warnings } = fixture();
  const created = await stream.create({ retentionBytes: 1n << 30n });
  const position = await stream.append("v", { headers: [["a", "1"], ["a", Uint8Array.of(255)], ["b", null]] });
  assert.deepEqual([position, roundTrip(position)], [{ shard: 0, offset: 0n }, { shard: 0, offset: "0", incarnation: `${created.incarnation}`, lineage: `${position.lineage}` }]);
  const [record] = await all(stream.read());
  await stream.append(record.value, { key: record.key, headers: record.headers });
  await stream.appendMany([record]);
  assert.deepEqual(roundTrip(await all(stream.read())).map((r) => r.headers), Array(3).fill([["a", "1"], ["a", { base64: "/w==" }], ["b", null]]));
  await assert.rejects(stream.append("v", { headers: ["ab"] }), TypeError);
  assert.equal(roundTrip(await stream.append(1, { expectedOffset: 0n }).catch((error) => error)).code, "condition_failed");
  const listed = (await all(client.streams())).find((s) => s.name === stream.name);
  for (const info of [created, listed, await stream.create({ existOk: true })]) assert.equal(roundTrip(info.settings).retentionBytes, "1073741824");
  assert.deepEqual(warnings, []);
});

test("a delay replaces the one in the headers, and objects may come from another realm", async () => {
  const { stream } = fixture();
  await stream.append(runInNewContext("Uint8Array.of(65).buffer"), { headers: new Map([["varve-delay", "1s"]]), delay: runInNewContext("new Date(0)") });
  const [{ value, headers }] = roundTrip(await all(stream.read()));
  assert.deepEqual([value, headers], ["A", [["varve-deliver-at", "1970-01-01T00:00:00.000Z"]]]);
});

test("an unknown option gets one warning", async () => {
  const { stream, queue, warnings } = fixture({ timeout: 1 });
  for (const value of range(2)) await stream.append(value, { delayMs: 1 });
  await stream.appendMany([{ value: 1, header: {} }]);
  await queue.configure({ attempts: 1 });
  stream.read({ from: 1 });
  assert.deepEqual(warnings.map((w) => w.split('"')[1]), ["timeout", "delayMs", "header", "attempts", "from"]);
});

test("a serializer applies to records, jobs and tables", async (t) => {
  const { client, stream, queue, warnings } = fixture({ serializer: serialize });
  const [value, producer, table, jobs] = [new Map([[1n, new Date(5)]]), stream.producer(), client.table("serialized"), []];
  await stream.append(value);
  await producer.send("text");
  await producer.flush();
  work(t, queue, (job) => jobs.push(job));
  await until(() => jobs.length === 2);
  for (const records of [jobs, await all(stream.read())]) assert.deepEqual(records.map((r) => deserialize(r.value)), [value, "text"]);
  await table.create();
  await table.put("k", value, { ifAbsent: true });
  for (const entry of [await table.get("k"), (await all(table.entries()))[0], (await table.watch().next()).value.entry]) assert.deepEqual(deserialize(entry.value), value);
  assert.deepEqual(warnings, []);
});

test("reads take a shard, an offset and a limit", async () => {
  const { stream } = fixture();
  await stream.create({ shards: 3 });
  for (const shard of range(3)) await stream.appendMany(numbered(6), { shard });
  const reader = stream.read({ shard: 1, offset: 2n, limit: 2, follow: true });
  assert.deepEqual(values(await all(reader)), [2, 3]);
  for (const [options, want] of [[{ cursor: reader.cursor }, [4, 5]], [{ offset: "5" }, [5]], [{ offset: 6 }, []], [{ last: 1 }, [5]], [{ limit: 0 }, []]]) {
    assert.deepEqual(values(await all(stream.read({ shard: 1, ...options }))), want);
  }
  assert.equal((await all(stream.read({ limit: 7 }))).length, 7);
  await assert.rejects(all(stream.read({ offset: 0 })), /set the option shard/);
  await assert.rejects(all(stream.read({ shard: 0, offset: 7 })), { code: "offset_out_of_range" });
});

test("pages go back to the first record that is kept", async () => {
  const { stream } = fixture();
  await stream.create();
  assert.deepEqual(await stream.readBackwards(), []);
  await stream.appendMany(numbered(10));
  await stream.trim(2n);
  const pages = [];
  for (let page, before; (page = await stream.readBackwards({ before, limit: 3 })).length > 0; before = roundTrip(page).at(-1).offset) pages.push(values(page));
  assert.deepEqual(pages, [[9, 8, 7], [6, 5, 4], [3, 2]]);
  assert.deepEqual(values(await stream.readBackwards({ before: 99, limit: 1 })), [9]);
  assert.deepEqual(await stream.readBackwards({ before: 1 }), []);
});

test("a group keeps a position in each of its streams", async () => {
  const { client } = fixture();
  const consume = async (count) => {
    const [group, got] = [client.group(["b", "a"], "both"), []];
    for await (const record of group) {
      await group.commit();
      if (got.push(`${record.stream} ${record.offset}`) === count) return got.sort();
    }
  };
  for (const name of "abb") await client.stream(name).append(1);
  assert.deepEqual(await consume(3), ["default/a 0", "default/b 0", "default/b 1"]);
  for (const name of "ab") await client.stream(name).append(1);
  assert.deepEqual(await consume(2), ["default/a 1", "default/b 2"]);
});

test("the maximum compaction lag is set, changed and removed", async () => {
  const { stream } = fixture();
  assert.equal((await stream.create({ compact: true, maxCompactionLagMs: 3_600_000 })).effective.maxCompactionLag.seconds, 3600n);
  for (const seconds of [7200, 0]) {
    await stream.update({ maxCompactionLagMs: seconds * 1000 });
    assert.equal((await stream.info()).effective.maxCompactionLag?.seconds ?? 0n, BigInt(seconds));
  }
});

test("a group fails at trimmed records, unless it may skip them", async () => {
  const { client, stream } = fixture();
  for (const value of range(3)) await stream.append(value);
  const first = async (options) => {
    for await (const record of client.group(stream.name, "behind", options)) return record.offset;
  };
  assert.equal(await first(), 0n);
  await stream.trim(2n);
  await assert.rejects(first(), { code: "offset_out_of_range", message: /skipTrimmed/ });
  assert.equal(await first({ skipTrimmed: true }), 2n);
});
