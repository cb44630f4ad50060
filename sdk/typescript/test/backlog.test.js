import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { RetryAfter } from "varve";
import { BacklogService } from "../dist/gen/varve/v1/job_pb.js";
import { all, feedFixture, fixture, numbered, range, until, work } from "./setup.js";

const fail = () => Promise.reject(new RetryAfter(3_600_000, "busy"));

test("listed jobs can be retried and cancelled", async (t) => {
  const { stream, queue, warnings } = fixture();
  const [first, second, later] = await stream.appendMany([{ value: 1, key: "a" }, { value: 2, key: "a" }, { value: 3, delay: 3_600_000 }]);
  await queue.configure({ ordered: true });
  const stop = work(t, queue, fail);
  await until(async () => (await queue.status(first)).state === "retrying");
  await stop();

  const [failed, blocked, ...others] = await all(queue.jobs());
  assert.deepEqual([failed.position, failed.state, failed.failures, failed.reason], [first, "retrying", 1, "busy"]);
  assert.deepEqual([blocked.position, blocked.state, others], [second, "blocked", []]);
  assert.ok(failed.appendTime < failed.dueTime);
  const saved = JSON.parse(JSON.stringify(blocked));
  assert.deepEqual([saved.key, saved.position], ["a", { shard: 0, offset: "1", incarnation: String(second.incarnation) }]);
  const positions = async (options) => (await all(queue.jobs(options))).map((job) => job.position);
  assert.deepEqual(await positions({ all: true }), [first, second, later]);
  assert.deepEqual(await positions({ key: "a" }), [first, second]);
  assert.deepEqual(await positions({ key: Buffer.from("b") }), []);
  for (const key of ["", null]) await assert.rejects(positions({ key }), /key is empty/);
  await assert.rejects(positions("a"), /needs an object/);

  assert.equal(await queue.cancel(saved.position), true);
  assert.equal((await queue.retryNow(blocked.position)).state, "cancelled");
  assert.equal((await queue.retryNow(failed.position)).state, "waiting");
  work(t, queue, () => {});
  await until(async () => (await queue.status(first)).state === "done");
  assert.deepEqual([await positions(), warnings], [[], []]);
});

test("the list goes on after an empty page", async () => {
  const { input, output } = BacklogService.method.listJobs;
  const seen = new Set();
  const fetch = async (url, request) => {
    const { pageToken, incarnation } = url.endsWith("/ListJobs") ? fromBinary(input, request.body) : {};
    if (!pageToken || seen.has(pageToken)) return globalThis.fetch(url, request);
    seen.add(pageToken);
    const empty = toBinary(output, create(output, { nextPageToken: pageToken, incarnation }));
    return new globalThis.Response(empty, { headers: { "content-type": "application/proto" } });
  };
  const { stream, queue } = fixture({ fetch });
  await stream.appendMany(numbered(1100));
  await queue.configure({});
  assert.deepEqual((await all(queue.jobs({ all: true }))).map((job) => Number(job.position.offset)), range(1100));
  assert.ok(seen.size > 0);
});

test("a job of a feed is named by its source", async (t) => {
  const { client, stream, queue, warnings } = feedFixture();
  const source = `${stream.name.replace("default/", "")}-source`;
  await stream.createFeed(source);
  await queue.configure({});
  const position = await client.stream(source).append(1);
  const stop = work(t, queue, fail);
  await until(async () => (await all(queue.jobs({ key: `default/${source}` })))[0]?.state === "retrying");
  await stop();

  for (const name of [source, `default/${source}`]) assert.equal((await queue.status(position, { source: name })).state, "retrying");
  for (const method of ["status", "cancel", "retryNow"]) {
    await assert.rejects(queue[method](position, { source: "another" }), { name: "VarveError" });
    for (const incarnation of [undefined, 0n]) await assert.rejects(queue[method]({ ...position, incarnation }, { source }), /needs its incarnation/);
  }
  assert.equal((await queue.retryNow(position, { source })).state, "waiting");
  assert.equal(await queue.cancel(position, { source }), true);
  assert.deepEqual(warnings, []);
});

test("a filter is set and removed", async (t) => {
  const { stream, queue, warnings } = fixture();
  const handled = [];
  const append = (role) => stream.append(role, { headers: { role } });
  const drained = () => until(async () => (await queue.info()).backlog === 0n);
  await append("bot");
  await append("user");
  await queue.configure({ filter: "role=user" });
  await queue.configure({ maxAttempts: 3 });
  assert.equal((await queue.info()).filter, "role=user");
  work(t, queue, (job) => handled.push(job.text()));
  await drained();
  assert.deepEqual(handled, ["user"]);

  await queue.configure({ filter: "" });
  assert.equal((await queue.info()).filter, undefined);
  await append("bot");
  await drained();
  assert.deepEqual([handled, warnings], [["user", "bot"], []]);
});

test("ensure never changes a queue", async () => {
  const { stream, queue } = fixture();
  await stream.create();
  await queue.ensure({ filter: "role=user" });
  await queue.ensure({ filter: "role=user", outageGraceMs: 900_000 });
  await assert.rejects(queue.ensure({ filter: "role=bot" }), { code: "already_exists", message: /varve queue configure/ });
  assert.equal((await queue.info()).filter, "role=user");
});
