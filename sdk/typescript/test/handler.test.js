import assert from "node:assert/strict";
import { test } from "node:test";
import { fixture } from "./setup.js";

const generators = [function* () {}, async function* () {}];

test("a worker refuses a generator function", async () => {
  const { stream, queue } = fixture();
  await stream.create();
  for (const handler of generators) {
    await assert.rejects(queue.work(handler, { signal: globalThis.AbortSignal.abort() }), TypeError);
  }
});

test("a job fails if its handler returns a generator", async () => {
  for (const generator of generators) {
    const { stream, queue } = fixture();
    await stream.create();
    await stream.append("job");
    const controller = new globalThis.AbortController();
    const handler = async () => {
      controller.abort();
      return generator();
    };
    await queue.work(handler, { signal: controller.signal });
    assert.equal(Number((await queue.info()).backlog), 1);
  }
});
