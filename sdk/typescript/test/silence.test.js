import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { all, fixture, range, server } from "./setup.js";

/** Starts a proxy. Its connections below `firstWorking` accept bytes and pass none, and `pauseMs` follows each 8 KiB of a response. */
async function gateway(t) {
  const g = { sockets: [], firstWorking: 0, pauseMs: 0 };
  const listener = createServer((near) => {
    const number = g.sockets.push(near) - 1;
    const far = connect(Number(server.address.split(":")[1]), "127.0.0.1");
    const copy = async (from, to) => {
      for await (const data of from) {
        for (let at = 0; at < data.length && number >= g.firstWorking; at += 8192) {
          to.write(data.subarray(at, at + 8192));
          if (to === near && g.pauseMs) await sleep(g.pauseMs);
        }
      }
    };
    copy(near, far).catch(() => {}).finally(() => far.destroy());
    copy(far, near).catch(() => {});
  }).listen(0, "127.0.0.1");
  await once(listener, "listening");
  t.after(() => listener.close() && g.sockets.forEach((socket) => socket.destroy()));
  return Object.assign(g, { address: `127.0.0.1:${listener.address().port}` });
}

describe("behind a gateway", { concurrency: true }, () => {
  test("followers keep idle connections, and replace silent ones", async (t) => {
    const g = await gateway(t);
    const { stream } = fixture({}, g.address);
    await stream.create();
    const readers = range(20).map(() => stream.read({ follow: true }));
    await Promise.all(readers.map((reader) => reader.open()));
    const results = Promise.all(readers.map((reader) => reader.next()));
    await sleep(12_000);
    assert.equal(g.sockets.filter((socket) => socket.destroyed).length, 0);
    g.firstWorking = g.sockets.length;
    const { offset } = await stream.append(randomBytes(200 << 10), { timeoutMs: 18_000 });
    assert.deepEqual((await results).map(({ value }) => value.offset), Array(20).fill(offset));
  });

  test("a call goes on to another server", async (t) => {
    const both = [await gateway(t), await gateway(t)];
    const { stream } = fixture({ timeoutMs: 15_000 }, both.map((g) => g.address));
    await stream.create();
    both.find((g) => g.sockets.length > 0).firstWorking = Infinity;
    assert.equal((await stream.append("v")).offset, 0n);
  });
});

// The first use of fetch makes all clients use it, so it comes last.
for (const [name, fetch] of [["the http module", undefined], ["fetch", globalThis.fetch]]) {
  test(`a slow response outlasts the timeout with ${name}`, async (t) => {
    const g = await gateway(t);
    const { stream } = fixture({ timeoutMs: 6000, fetch }, g.address);
    const value = new Uint8Array(randomBytes(640 << 10));
    await stream.create();
    await stream.append(value);
    g.pauseMs = 100;
    assert.deepEqual((await all(stream.read())).map((record) => record.value), [value]);
  });
}
