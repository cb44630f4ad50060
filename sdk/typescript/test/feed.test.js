import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { env } from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { sourceOf } from "varve";
import { createJob } from "varve/testing";
import { all, feedFixture, fixture, server, until, work } from "./setup.js";

test("a copy names its source", async () => {
  const { stream, source, pattern, warnings } = feedFixture();
  const { shards, effective } = await stream.createFeed(pattern, { shards: 2, retentionAgeMs: 3_600_000 });
  assert.deepEqual([shards, effective.retentionAge.seconds], [2, 3600n]);
  await source.create({ shards: 3 });
  const keys = [null, "", "k"];
  const positions = await source.appendMany(keys.map((key) => ({ value: 1, key })), { shard: 2 });
  const sources = (await all(stream.read({ follow: true, limit: 3 }))).map(sourceOf);
  assert.deepEqual(JSON.parse(JSON.stringify(sources)), positions.map((p, i) => ({ ...p.toJSON(), stream: source.name, key: keys[i] })));
  await until(async () => (await stream.feedInfo()).lagSources === 0n);
  const { patterns, values, missedDeleted } = JSON.parse(JSON.stringify(await stream.feedInfo()));
  assert.deepEqual([patterns, values, missedDeleted], [[pattern], true, "0"]);
  const { copiesGoneTime, ...purged } = await source.purge();
  assert.deepEqual(purged, { feeds: [stream.name], safe: true, oldVersionsKept: false, deadLettersPending: false });
  assert.ok(copiesGoneTime > Date.now() + 55 * 60_000);
  assert.deepEqual(warnings, []);
});

test("a worker reads a feed without values", async (t) => {
  const { stream, source, pattern, queue } = feedFixture();
  await stream.createFeed(pattern, { values: false });
  await source.append("private");
  const job = await new Promise((resolve) => work(t, queue, resolve));
  assert.deepEqual([job.value, sourceOf(job).omitted], [null, "setting"]);
});

test("only the same feed may exist", async () => {
  const [feed, plain] = [fixture().stream, fixture().stream];
  await plain.create();
  assert.equal((await feed.createFeed(["y", "x"])).incarnation, (await feed.createFeed(["x", "y"], { existOk: true })).incarnation);
  for (const [existing, patterns, values] of [[feed, "x"], [feed, ["x", "y"], false], [plain, "x"]]) {
    await assert.rejects(existing.createFeed(patterns, { values, existOk: true }), /not a feed with these/);
  }
  await assert.rejects(feed.createFeed(["x", "y"]), { code: "already_exists" });
  await assert.rejects(feed.createFeed(), /needs a pattern/);
});

test("other records have no source", () => {
  for (const offset of [null, "", "-1", "9".repeat(5000)]) {
    const headers = Object.entries({ shard: "1", incarnation: "1", lineage: "1", offset }).map(([name, value]) => [`varve-source-${name}`, value]);
    assert.equal(sourceOf(createJob(1, { key: "default/a", headers })), undefined);
  }
  for (const headers of [{}, { get: "x", "varve-key": "%", "varve-headers": "&=%f&x" }]) assert.equal(sourceOf({ headers }), undefined);
  assert.throws(() => sourceOf({ "varve-key": "default/a" }), /a record or a request/);
});

test("patterns are replaced", async () => {
  const { client, stream, pattern } = feedFixture();
  const [a, b, c] = ["a", "b", "c"].map((name) => pattern.replace("*", name));
  await stream.createFeed(a);
  assert.deepEqual((await stream.setFeedPatterns([b, c])).feed.patterns, [b, c]);
  await stream.setFeedPatterns(b);
  for (const name of [a, c, b]) await client.stream(`default/${name}`).append(name);
  assert.equal((await all(stream.read({ follow: true, limit: 1 })))[0].text(), b);
  await assert.rejects(stream.setFeedPatterns([]), { code: "invalid_argument" });
  await assert.rejects(stream.setFeedPatterns(), /needs a pattern/);
});

test("a copy says that it was recovered", async () => {
  const { stream, source, pattern } = feedFixture();
  const cli = (...args) => promisify(execFile)(env.VARVE_BINARY || "varve", [...args, "--json", "--server", server.address], { env: { PATH: env.PATH } });
  const original = fixture().stream;
  await stream.createFeed(pattern);
  await original.append(1);
  const snapshot = JSON.parse((await cli("snapshot", "create")).stdout);
  await cli("stream", "undelete", original.name, "--as", source.name, "--snapshot", snapshot.id);
  await source.append(2);
  assert.deepEqual((await all(stream.read({ follow: true, limit: 2 }))).map((copy) => sourceOf(copy).recovered), [true, undefined]);
});
