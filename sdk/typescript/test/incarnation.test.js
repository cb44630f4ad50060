import assert from "node:assert/strict";
import { test } from "node:test";
import { fixture } from "./setup.js";

test("an append to one incarnation neither creates the stream nor reaches a later one", async () => {
  const { stream } = fixture();
  const { incarnation } = await stream.append("question");
  assert.equal((await stream.append("answer", { incarnation })).offset, 1n);
  await stream.delete();
  const late = () => assert.rejects(stream.append("late", { incarnation }), { code: "stream_deleted" });
  await late();
  await late(); // This call has no producer yet.
  await assert.rejects(stream.info());
  await stream.create();
  await stream.append("new");
  await late();
  assert.equal(await stream.tail(), 1n);
  await assert.rejects(stream.append("late", { incarnation: 0n }), TypeError);
});
