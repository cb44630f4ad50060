import assert from "node:assert/strict";
import { brokers, call, eventually } from "../cluster.mjs";
import { api, append, base64, binary, createStream, hostile, shownBidi } from "./data.js";
import { suite } from "./driver.js";

/** Returns the rows for the offsets from first to last, which may count down. */
const offsets = (first, last) => Array.from({ length: Math.abs(last - first) + 1 }, (_, i) => [String(first + i * Math.sign(last - first))]);

/** Makes an encoded batch the first one of a producer. */
function withProducer(data, { producerId, epoch = 0 }) {
  const [checksumAt, attributesAt, producerAt] = [17, 21, 43];
  const batch = Buffer.from(data, "base64");
  batch.writeInt32BE(0, batch.writeInt16BE(epoch, batch.writeBigInt64BE(BigInt(producerId), producerAt)));
  let crc = ~0;
  for (const byte of batch.subarray(attributesAt)) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  batch.writeInt32BE(~crc, checksumAt);
  return base64(batch);
}

suite("records", async (scenario) => {
  await scenario("keys, values and headers are shown as text", async (ui) => {
    const stream = "records/hostile";
    const json = `{"id":12345678901234567890,"html":${JSON.stringify(hostile.markup)}}`;
    await createStream(stream, { records: [
      [hostile.quotes, hostile.markup, { [hostile.markup]: hostile.url }], [hostile.url, hostile.bidi], [binary, hostile.long], json,
    ] });
    await ui.open("streams", { stream, from: "oldest" });
    await ui.rows("Records", ["Key", "Value"], [
      [hostile.quotes, hostile.markup], [hostile.url, shownBidi], ["binary, 7 B: 00 ff fe 3c 62 3e 80", `${"W".repeat(160)}…`], ["null", json],
    ]);
    const blocks = async (offset) => {
      await ui.click(`Record ${offset} of shard 0`);
      const details = ui.role("group", `Details of record ${offset}`);
      await details.waitFor();
      return details.locator("pre").allTextContents();
    };
    assert.deepEqual(await blocks(0), [hostile.markup, hostile.quotes, hostile.url]);
    await ui.rows("Headers", ["Name"], [[hostile.markup]]);
    assert.equal((await blocks(2))[0], hostile.long);
    assert.deepEqual(await blocks(3), [`{\n  "id": 12345678901234567890,\n  "html": ${JSON.stringify(hostile.markup)}\n}`]);
  });

  await scenario("browsing starts at the end, an offset or a time", async (ui) => {
    const stream = "records/many";
    await createStream(stream);
    const early = await append(stream, Array.from({ length: 60 }, (_, i) => `early ${i}`));
    const time = new Date(Math.floor(Date.parse(early.appendTime) / 1000 + 1) * 1000); // The form takes whole seconds.
    await eventually(() => assert.ok(Date.now() > time.getTime()));
    await append(stream, ["late 60", "late 61"]);

    await ui.open("streams", { stream });
    await ui.rows("Records", ["Offset"], offsets(61, 12));
    await ui.click("Older");
    await ui.rows("Records", ["Offset"], offsets(11, 0));

    await ui.field("Start").selectOption("offset");
    await ui.field("Offset").fill("57");
    await ui.click("Read");
    await ui.rows("Records", ["Offset"], offsets(57, 61));

    await ui.open("streams", { stream, time: time.toISOString() });
    await ui.rows("Records", ["Value"], [["late 60"], ["late 61"]]);
    await ui.open("streams", { stream, filter: "early 42" });
    await ui.rows("Records", ["Offset"], [["42"]]);
  });

  await scenario("a search covers the whole stream, shows its progress, and can name a JSON field", async (ui) => {
    const stream = "records/searched";
    await createStream(stream, { records: ['{"user":[{"id":12345678901234567891}]}', '{"user":{"id":12345678901234567892}}', "12345678901234567891", "null"] });
    for (let i = 0; i < 23; i++) await append(stream, Array(1000).fill("{}"));
    let release;
    const held = new Promise((resolve) => (release = resolve));
    await ui.page.route("**/varve.v1.StreamService/Read", async (route) => {
      if (route.request().postDataJSON().offset === "0") await held;
      await route.continue();
    });
    await ui.open("streams", { stream, field: "user.id", filter: "12345678901234567891" });
    await ui.text("Searched 20,000 records, and found 0");
    release();
    await ui.rows("Records", ["Offset"], [["0"]]);
    await ui.field("Filter").fill("");
    await ui.click("Read");
    await ui.rows("Records", ["Offset"], [["1"], ["0"]]);
  });

  await scenario("pages hold each record of three shards once, in both directions", async (ui) => {
    const stream = "records/merged";
    await createStream(stream, { shards: 3 });
    const values = [];
    for (const [shard, n] of [[0, 30], [2, 45], [1, 5], [0, 25], [2, 5]]) {
      const batch = Array.from({ length: n }, (_, i) => [`v${values.length + i}`]);
      const { appendTime } = await append(stream, batch.flat(), shard);
      await eventually(() => assert.ok(Date.now() > Date.parse(appendTime) + 1)); // Equal times have no order.
      values.unshift(...batch.reverse());
    }
    await ui.open("streams", { stream });
    for (const [page, turn] of [[0, "Older"], [1, "Older"], [2, "Newer"], [1, "Newer"], [0]]) {
      await ui.rows("Records", ["Value"], values.slice(50 * page, 50 * page + 50));
      if (turn) await ui.click(turn);
    }
  });

  await scenario("following shows the new records of every shard once", async (ui) => {
    const stream = "records/live";
    await createStream(stream, { shards: 2 });
    await ui.open("streams", { stream });
    await ui.click("Follow");
    await ui.text("Waiting for records");
    await append(stream, ["first"], 1);
    await ui.rows("Records", ["Shard", "Value"], [["1", "first"]]);
    await append(stream, ["second", hostile.markup], 0);
    await ui.rows("Records", ["Shard", "Value"], [["0", hostile.markup], ["0", "second"], ["1", "first"]]);
    await ui.click("Stop following");
    await ui.text("Stopped following.");
  }, { broker: brokers[1] });

  await scenario("the records before an open transaction are shown", async (ui) => {
    const [stream, id] = ["records/held", "records/holder"];
    await createStream(stream, { records: ["before"] });
    const { producer } = await api("TransactionService/InitTransactions", { id, timeout: "600s" });
    const { batches } = await api("StreamService/Read", { stream, fromStart: true, format: "FORMAT_BATCHES" });
    await eventually(() => call("StreamService/Append", { stream, shard: 0, transactionId: id, batch: withProducer(batches[0].data, producer) }));
    await append(stream, ["behind"]);
    await ui.open("streams", { stream });
    await ui.rows("Records", ["Value"], [["before"]]);
    await api("TransactionService/AbortTransaction", { id });
  });

  await scenario("a record is appended", async (ui) => {
    const stream = "records/appended";
    await createStream(stream);
    await ui.open("streams", { stream });
    await ui.click("Append record");
    await ui.finish("Append", { Key: "ключ", Value: hostile.markup, Headers: `link: ${hostile.url}` });
    await ui.rows("Records", ["Key", "Value"], [["ключ", hostile.markup]]);
    const { records } = await api("StreamService/Read", { stream, fromStart: true });
    assert.deepEqual(records.map((r) => [r.key, r.value, r.headers]), [[base64("ключ"), base64(hostile.markup), [{ key: "link", value: base64(hostile.url) }]]]);
  }, { broker: brokers[2] });
});
