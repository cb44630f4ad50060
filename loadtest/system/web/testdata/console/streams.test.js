import assert from "node:assert/strict";
import { call, eventually } from "../cluster.mjs";
import { api, append, base64, createStream, hostile, oddName, refused } from "./data.js";
import { suite } from "./driver.js";

suite("streams", async (scenario) => {
  await scenario("the list shows when streams expire", async (ui) => {
    await createStream("streams/expiry-at", { expireTime: new Date(Date.now() + 60 * 3600_000).toISOString() });
    await createStream("streams/expiry-none");
    await createStream("streams/expiry-ttl", { ttl: "7200s" });
    await ui.open("streams", { q: "^streams/expiry-" });
    await ui.rows("Streams", ["Expires"], [["in 2d"], ["never"], ["2h after last use"]]);
  });

  await scenario("a stream is created, changed, grown and deleted", async (ui) => {
    const stream = `streams/${oddName}`;
    await ui.open("streams");
    await ui.click("Create stream");
    ui.expectFailure(400, "CreateStream");
    await ui.submit("Create", { Name: `streams/${hostile.markup}` });
    await ui.role("alert").waitFor();
    await ui.checkMarkup();
    await ui.finish("Create", { Name: stream, Shards: "2", "Retention age": "7d" });
    await ui.heading(stream);
    await ui.text("No records yet");

    await ui.click("Settings", "link");
    await ui.click("Edit settings");
    await ui.finish("Save", { "Retention age": "", "Retention size": "1GiB" });
    await ui.role("row", /^Retention size 1GiB this stream/).waitFor();
    const { settings } = (await api("CatalogService/GetStream", { stream })).stream;
    assert.deepEqual([settings.retentionAge, settings.retentionBytes], [undefined, String(2 ** 30)]);

    await ui.click("Shards", "link");
    await ui.click("Add shards");
    await ui.finish("Add shards", { "Total shards": "3" });
    await ui.rows("Shards", ["Shard"], [["0"], ["1"], ["2"]]);

    await ui.click("Delete stream");
    await ui.submit("Delete", { "Type the name to confirm": "streams/other" });
    await ui.text(`Type ${stream} exactly.`);
    await api("CatalogService/GetStream", { stream });
    await ui.finish("Delete", { "Type the name to confirm": stream });
    await ui.heading("Streams");
    await refused("not_found", "CatalogService/GetStream", { stream });
  });

  await scenario("the list has pages and a search", async (ui) => {
    const names = Array.from({ length: 27 }, (_, i) => `paging/s-${String(i).padStart(2, "0")}`);
    for (const name of names) await createStream(name);
    await ui.open("streams", { q: "paging/" });
    await ui.rows("Streams", ["Name"], names.slice(0, 25).map((name) => [name]));
    await ui.click("Next");
    await ui.rows("Streams", ["Name"], [[names[25]], [names[26]]]);
    await ui.field("Search by name").fill("GING/s-13");
    await ui.rows("Streams", ["Name"], [[names[13]]]);
    await ui.field("Search by name").fill(hostile.markup);
    await ui.text("No stream matches");
  });

  await scenario("a bar shows which offsets are in the bucket", async (ui) => {
    const stream = "streams/archived";
    await createStream(stream);
    await api("StreamService/Append", { stream, ack: "ACK_ARCHIVE", records: Array(3).fill({ value: base64("old") }) });
    await eventually(async () => assert.equal((await call("ClusterService/DescribeShard", { stream })).archive?.nextOffset, "3"));
    await append(stream, ["new", "new"]);
    await ui.open("streams", { stream, view: "shards" });
    await ui.role("img", "0 to 2 in the bucket, 3 to 4 in the log").waitFor();
  });

  await scenario("hostile and unknown locations get an error state", async (ui) => {
    const name = hostile.markup + hostile.quotes;
    ui.expectFailure(400, "");
    for (const [section, params] of [["streams", { stream: name }], ["groups", { group: name }], ["groups", { stream: name }],
      ["queues", { stream: name, group: name }], ["queues", { prefix: "streams/<b>" }], ["tables", { stream: name }], ["brokers", { stream: name }]]) {
      await ui.open(section, params);
      await ui.role("alert").first().waitFor();
    }
    ui.expectFailure(404, "GetStreamStats");
    await ui.open("streams", { stream: "streams/absent" });
    await ui.text("This stream does not exist");
    await ui.open("constructor");
    await ui.heading("Page not found");
  });
});
