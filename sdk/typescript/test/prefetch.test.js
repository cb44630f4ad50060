import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fixture, numbered, range, until, work } from "./setup.js";

const isEmpty = async (queue) => (await queue.info()).backlog === 0n;

/** Returns a fixture with so many jobs. Its client counts the requests of each method, and can lose one of them. */
async function withJobs(count) {
  const network = { requests: {}, loses: "" };
  const fetch = (url, init) => {
    const method = url.split("/").at(-1);
    network.requests[method] = (network.requests[method] ?? 0) + 1;
    if (method !== network.loses) return globalThis.fetch(url, init);
    network.loses = "";
    return Promise.reject(new TypeError("fetch failed"));
  };
  const f = fixture({ fetch });
  await f.stream.appendMany(numbered(count));
  await f.queue.configure({ leaseMs: 600_000 });
  return { ...f, network };
}

test("short jobs share requests", async (t) => {
  const { queue, network } = await withJobs(1000);
  const runs = [];
  work(t, queue, (job) => runs.push(job.json()), 1);
  await until(() => isEmpty(queue));
  assert.deepEqual(runs, range(1000));
  assert.ok(network.requests.Receive < 1000 && network.requests.Ack < 1000, JSON.stringify(network.requests));
});

test("slow jobs are not leased ahead", async (t) => {
  const { queue, network } = await withJobs(5);
  const receives = [];
  work(t, queue, () => sleep(30, receives.push(network.requests.Receive)), 1);
  await until(() => isEmpty(queue));
  assert.deepEqual(receives, [1, 2, 3, 4, 5]);
});

for (const stopped of [false, true]) {
  test(`jobs that were leased ahead go back and lose no attempt, ${stopped ? "at a stop" : "behind a slow job"}`, async (t) => {
    const { queue } = await withJobs(300);
    const attempts = new Map();
    let stopping;
    const handle = async (job) => {
      attempts.set(job.json(), job.attempt);
      if (job.json() !== 100) return;
      if (stopped) stopping = stop();
      else await until(() => attempts.size === 300);
    };
    const stop = work(t, queue, handle, 1);
    await until(() => attempts.has(100));
    await stopping;
    if (stopped) assert.equal(attempts.size, 101);
    work(t, queue, handle, 1);
    await until(() => isEmpty(queue));
    assert.deepEqual([...attempts.values()], range(300).map(() => 1));
  });
}

test("the receipts of a batch that is lost are sent again", async (t) => {
  const { queue, network } = await withJobs(16);
  network.loses = "Ack";
  let runs = 0;
  work(t, queue, () => runs++, 16);
  await until(() => isEmpty(queue));
  assert.deepEqual([runs, network.loses], [16, ""]);
});

test("a queue with one attempt is not leased ahead", async (t) => {
  const { queue, network } = await withJobs(50);
  await queue.configure({ maxAttempts: 1 });
  const receives = [];
  work(t, queue, () => receives.push(network.requests.Receive), 1);
  await until(() => isEmpty(queue));
  assert.deepEqual(receives, range(50).map((i) => i + 1));
});
