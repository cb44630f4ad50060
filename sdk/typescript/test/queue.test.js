import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Reject } from "varve";
import { createJob } from "varve/testing";
import { all, fixture, numbered, range, until, work } from "./setup.js";

const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test("a handler that ignores its timeout frees its slot, and lets the worker stop", async (t) => {
  const { stream, queue, warnings } = fixture();
  await stream.appendMany(numbered(2));
  await queue.configure({ jobTimeoutMs: 200 });
  let ran = false;
  const stop = work(t, queue, (job) => (job.json() === 0 ? new Promise(() => {}) : (ran = true)), 1);
  await until(() => ran);
  await stop();
  assert.match(warnings.join(), /still runs after its timeout/);
});

test("a retry has the same id", async (t) => {
  const { stream, queue } = fixture();
  await stream.append("job");
  await queue.configure({ retryDelayMs: 10 });
  const ids = [];
  work(t, queue, (job) => {
    if (ids.push(job.id) === 1) throw new Error("the first attempt fails");
  }, 1);
  await until(() => ids.length === 2);
  assert.match(ids[0], /^msg_/);
  assert.equal(ids[1], ids[0]);
});

test("the attempts of a hanging job without a timeout share one slot", async (t) => {
  const { stream, queue } = fixture();
  await stream.append("hang");
  const hanging = [];
  let ran = false;
  t.after(() => hanging.forEach((resolve) => resolve()));
  work(t, queue, (job) => (job.text() === "hang" ? new Promise((resolve) => hanging.push(resolve)) : (ran = true)), 2);
  await until(() => hanging.length === 1);
  await queue.configure({ ordered: true }, { confirm: true }); // This ends all leases.
  await until(() => hanging.length === 2);
  await stream.append("good");
  await until(() => ran);
});

for (const [name, options, handler] of [
  ["at once, without the standby thread", { fetch: (...args) => globalThis.fetch(...args) }, () => block(500)],
  ["between two awaits", {}, (shared) => shared.then(() => block(500)).then(() => sleep(100))],
]) {
  test(`jobs run once if they block ${name}`, async (t) => {
    const { stream, queue } = fixture(options);
    await stream.appendMany(numbered(10));
    await queue.configure({ leaseMs: 4000 });
    const runs = [];
    let shared;
    work(t, queue, (job) => runs.push(job.json()) && handler((shared ??= sleep(100))), 10);
    await until(async () => runs.length > 10 || (await queue.info()).backlog === 0n);
    assert.deepEqual(runs.sort(), range(10));
  });
}

test("a worker and a member wait for their stream, and can be stopped meanwhile", async (t) => {
  const { client, stream, queue, warnings } = fixture();
  await work(t, client.queue("absent/absent", "workers"), () => {})();
  let job;
  work(t, queue, (received) => (job = received));
  const member = client.group(stream.name, "early")[Symbol.asyncIterator]();
  const first = member.next();
  await until(() => warnings.length === 3);
  await stream.append("first");
  assert.equal((await first).value.text(), "first");
  await member.return();
  await until(() => job?.text() === "first");
});

test("a dead letter has its stack beside its reason", async (t) => {
  const { stream, queue } = fixture();
  const reasons = ["declined", "rejected", "語".repeat(330)];
  await stream.appendMany(reasons.map((value) => ({ value })));
  await queue.configure({ maxAttempts: 1 });
  work(t, queue, function charge(job) {
    throw job.text() === "rejected" ? new Reject("rejected") : new Error(job.text());
  });
  await until(async () => (await queue.info()).deadLetters === 3n);
  const letters = JSON.parse(JSON.stringify(await all(queue.deadLetters())));
  assert.deepEqual(letters.map((letter) => letter.reason), reasons);
  assert.match(letters[0].stack, /at charge .*queue.test.js/);
  assert.equal(letters[1].stack, undefined);
  assert.match(JSON.stringify(await queue.info()), /"deadLetters":"3"/);
});

test("a test can construct a job", () => {
  const job = createJob({ id: 7 }, { attempt: 3, headers: { trace: "t" } });
  assert.deepEqual([job.json(), job.attempt, job.signal.aborted, job.toJSON().headers], [{ id: 7 }, 3, false, [["trace", "t"]]]);
});
