import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { fixture, range, server, until } from "./setup.js";

async function proxy(t, http2) {
  const sockets = new Set();
  const listener = createServer((near) => {
    const far = connect(Number(server.address.split(":")[1]), "127.0.0.1");
    sockets.add(near.on("close", () => sockets.delete(near)));
    near.once("data", (head) => !http2 && String(head).startsWith("PRI") && near.destroy());
    for (const [from, to] of [[near, far], [far, near]]) from.on("error", () => {}).on("close", () => to.destroy()).pipe(to);
  }).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const cut = () => sockets.forEach((socket) => socket.destroy());
  t.after(() => listener.close() && cut());
  return { sockets, cut, address: `127.0.0.1:${listener.address().port}` };
}

async function follow(stream, count) {
  await stream.create();
  const readers = range(count).map(() => stream.read({ follow: true }));
  await Promise.all(readers.map((reader) => reader.open()));
  return async (meanwhile) => {
    const results = Promise.all(readers.map((reader) => reader.next()));
    await meanwhile?.();
    const { offset } = await stream.append("v");
    assert.deepEqual((await results).map(({ value }) => value.offset), Array(count).fill(offset));
  };
}

for (const name of ["before", "after"]) {
  test(`followers share a connection ${name} the application's first fetch, and survive its loss`, async (t) => {
    if (name === "after") await (await globalThis.fetch(`http://${server.address}/healthz`)).text();
    const { sockets, cut, address } = await proxy(t, true);
    const { stream } = fixture({}, address);
    const expectRecord = await follow(stream, 100);
    await expectRecord();
    assert.ok(sockets.size <= 20, `${sockets.size} connections, want at most 20`);
    await expectRecord(() => stream.tail().then(cut));
  });
}

test("followers work through a proxy without HTTP/2", async (t) => {
  const expectRecord = await follow(fixture({}, (await proxy(t, false)).address).stream, 20);
  await expectRecord();
});

test("in a browser, the fourth follower polls", async (t) => {
  globalThis.XMLHttpRequest = class {};
  t.after(() => delete globalThis.XMLHttpRequest);
  let open = 0;
  const counts = [];
  const { stream } = fixture({
    fetch(...args) {
      open++;
      return globalThis.fetch(...args).finally(() => counts.push(--open));
    },
  });
  const expectRecord = await follow(stream, 10);
  counts.length = 0;
  await expectRecord(() => until(() => counts.length >= 10 && open <= 3));
});
