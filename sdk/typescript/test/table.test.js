import assert from "node:assert/strict";
import { test } from "node:test";
import { all, fixture, range } from "./setup.js";

/** Returns a table whose client counts its batches, and can refuse the next one or lose its answer. */
async function countedTable(shards = 1) {
  const network = { batches: 0, refuses: false, losesAnswer: false };
  const fetch = async (url, init) => {
    if (network.refuses) {
      network.refuses = false;
      return new globalThis.Response("unavailable", { status: 503 });
    }
    const response = await globalThis.fetch(url, init);
    if (!url.endsWith("/BatchKeys")) return response;
    network.batches++;
    if (!network.losesAnswer) return response;
    network.losesAnswer = false;
    throw new TypeError("fetch failed");
  };
  const { client, stream } = fixture({ fetch });
  const table = client.table(stream.name);
  await table.create({ shards });
  await table.get("first");
  network.batches = 0;
  return { table, network };
}

test("concurrent calls share a request for each shard", async () => {
  const { table, network } = await countedTable(7);
  const keys = range(300).map((i) => "é".repeat(i % 7) + i);
  await Promise.all(keys.map((key) => table.put(key, key)));
  const entries = await Promise.all(keys.map((key) => table.get(key)));
  assert.deepEqual(entries.map((entry) => entry.text()), keys);
  assert.equal(network.batches, 2 * 7);
});

test("a call fails without the others in its batch", async () => {
  const { table, network } = await countedTable();
  await table.put("taken", 1);
  const [empty, taken, free] = await Promise.allSettled([table.put("", 2), table.put("taken", 2, { ifAbsent: true }), table.put("free", 2)]);
  assert.deepEqual([empty.reason.code, taken.reason.code, taken.reason.mayHaveApplied, free.status], ["invalid_argument", "key_exists", false, "fulfilled"]);
  assert.equal(network.batches, 2);
});

test("a batch whose answer is lost takes effect once", async () => {
  const { table, network } = await countedTable();
  network.losesAnswer = true;
  const sums = await Promise.all(range(20).map(() => table.add("n")));
  assert.deepEqual(sums.map(Number).sort((a, b) => a - b), range(20).map((i) => i + 1));
  assert.equal(network.batches, 1 + 20);
});

test("a call that is aborted before its batch leaves is not sent", async () => {
  const { table } = await countedTable();
  const controller = new globalThis.AbortController();
  const [aborted, kept] = [table.put("aborted", 1, { signal: controller.signal }), table.put("kept", 1)];
  controller.abort();
  await assert.rejects(aborted, { code: "aborted", mayHaveApplied: false });
  await kept;
  assert.deepEqual((await all(table.entries())).map((entry) => entry.key), ["kept"]);
});

test("large values are divided among requests", async () => {
  const { table, network } = await countedTable();
  const value = new Uint8Array(600_000);
  await Promise.all(range(20).map((i) => table.put(String(i), value)));
  assert.equal(network.batches, 20);
  const entries = await Promise.all(range(20).map((i) => table.get(String(i)))); // They exceed the size of one response.
  assert.deepEqual(entries.map((entry) => entry.value.length), range(20).map(() => value.length));
});

test("a caller can reuse its bytes while its call is retried", async () => {
  const { table, network } = await countedTable(7);
  network.refuses = true;
  const [key, value] = [Uint8Array.of(1), Uint8Array.of(2)];
  const stored = table.put(key, value);
  key[0] = value[0] = 9;
  await stored;
  assert.deepEqual((await all(table.entries())).map((entry) => [...entry.keyBytes, ...entry.value]), [[1, 2]]);
  assert.equal(network.refuses, false);
});
