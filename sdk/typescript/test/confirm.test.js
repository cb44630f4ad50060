import assert from "node:assert/strict";
import { test } from "node:test";
import { fixture, numbered } from "./setup.js";

test("a loss needs a confirmation", async () => {
  const { stream, queue } = fixture();
  await stream.create();
  await queue.configure({ maxAttempts: 3 });
  await stream.appendMany(numbered(3));
  await assert.rejects(stream.trim(2n), { code: "confirmation_required", message: /2 unfinished jobs/ });
  await stream.trim(1n, { confirm: true });
  await assert.rejects(stream.update({ retentionRecords: 1n }), { code: "confirmation_required", message: /1 record/ });
  await stream.update({ retentionRecords: 1n }, { confirm: true });
  assert.equal((await stream.info()).settings.retentionRecords, 1n);
});

test("no call guesses a shard", async () => {
  const { stream } = fixture();
  await stream.create({ shards: 2 });
  await assert.rejects(stream.trim(0n), { code: "invalid_argument", message: /2 shards/ });
  await assert.rejects(stream.tail(), { code: "invalid_argument", message: /2 shards/ });
  assert.equal(await stream.tail({ shard: 0 }), 0n);
  await stream.fence("writer", { strict: true });
  await assert.rejects(stream.fence(undefined), TypeError);
  await assert.rejects(stream.append("late", { shard: 1 }), { code: "fence_token" });
});

test("a repeated delete is not found", async () => {
  const { stream } = fixture();
  await stream.create();
  await stream.delete();
  await assert.rejects(stream.delete(), { code: "stream_deleted" });
});

test("a new filter needs a confirmation while jobs are unfinished", async () => {
  const { stream, queue } = fixture();
  await stream.append("job");
  await queue.configure({});
  await assert.rejects(queue.configure({ filter: "role=user" }), { code: "confirmation_required", message: /1 unfinished job/ });
  await queue.configure({ filter: "role=user" }, { confirm: true });
  assert.equal((await queue.info()).filter, "role=user");
});
