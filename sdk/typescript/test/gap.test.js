import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { all, feedFixture, server, until } from "./setup.js";

async function position(stream) {
  const url = `http://${server.address.replace("http://", "")}/varve.v1.GroupService/ListPositions`;
  const body = JSON.stringify({ stream: stream.name, group: "g" });
  const response = await globalThis.fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body });
  return Number((await response.json()).positions[0].offset ?? 0);
}

for (const autoCommit of [true, false]) {
  test(`a group passes purged copies, with autoCommit ${autoCommit}`, async (t) => {
    const { client, stream, source, pattern } = feedFixture();
    await stream.createFeed(pattern);
    await client.stream(`${stream.name}/kept`).append("kept");
    await all(stream.read({ follow: true, limit: 1 }));
    const stop = new globalThis.AbortController();
    t.after(() => stop.abort());
    await source.append("purged");
    await all(stream.read({ follow: true, limit: 2 }));
    await source.purge();

    const group = client.group(stream.name, "g", { autoCommit, signal: stop.signal });
    const records = group[Symbol.asyncIterator]();
    assert.equal((await records.next()).value.text(), "kept");
    await sleep(1500);
    assert.equal(await position(stream), 0);
    const waiting = records.next();
    if (!autoCommit) {
      await sleep(1500);
      assert.equal(await position(stream), 0);
      await group.commit();
    }
    await until(async () => (await position(stream)) === 2);
    stop.abort();
    await waiting;

    await stream.trim(2n);
    await source.append("again");
    await all(stream.read({ follow: true, limit: 1 }));
    await source.purge();
    const stopNext = new globalThis.AbortController();
    t.after(() => stopNext.abort());
    const next = all(client.group(stream.name, "g", { autoCommit, signal: stopNext.signal }));
    await until(async () => (await position(stream)) === 3);
    stopNext.abort();
    assert.deepEqual(await next, []);
  });
}
