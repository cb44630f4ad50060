import assert from "node:assert/strict";
import { eventually } from "../cluster.mjs";
import { api, append, createQueue, createStream, receive } from "./data.js";
import { suite } from "./driver.js";

suite("notices", async (scenario) => {
  await scenario("a stream and its queue say that records are kept beyond their retention", async (ui) => {
    const queue = { stream: "notices/jobs", group: "workers" };
    const hold = "Queue workers keeps records of shard 0 of stream notices/jobs beyond their retention, until its jobs are finished.";
    await createStream(queue.stream, { settings: { retentionRecords: "1" } });
    await api("QueueService/ConfigureQueue", { ...queue, settings: { lease: "3600s" } });
    for (const value of ["first", "second", "third"]) {
      await append(queue.stream, [value]);
      await api("StreamService/Append", { stream: queue.stream, shard: 0, ack: "ACK_ARCHIVE", records: [{}] });
    }
    await ui.open("queues", queue);
    await ui.text(hold);

    for (const view of ["records", "settings", "shards"]) {
      await ui.open("streams", { stream: queue.stream, view });
      await ui.heading(queue.stream);
      await ui.text(hold);
    }

    const deliveries = await receive(queue, 6);
    await api("QueueService/Ack", { ...queue, receipts: deliveries.map((d) => d.receipt) });
    // A new upload makes the shard apply its retention at once.
    await api("StreamService/Append", { stream: queue.stream, shard: 0, ack: "ACK_ARCHIVE", records: [{}] });
    await eventually(async () => assert.equal((await api("StatsService/GetStreamStats", { stream: queue.stream })).stats.holds, undefined));
    await ui.click("Refresh");
    await ui.page.getByText(hold).waitFor({ state: "detached" });
  });

  await scenario("a purge counts the undeleted copies that the token may not list", async (ui) => {
    const stream = "notices/purged";
    await createStream(stream);
    const json = { safe: true, undeletedCopies: ["?hidden-1a", "?hidden-2b", "notices/copy"] };
    await ui.page.route("**/varve.v1.CatalogService/DeleteStream", (route) => route.fulfill({ json }));
    await ui.open("streams", { stream });
    await ui.click("Delete stream");
    await ui.page.getByRole("dialog").getByRole("textbox").fill(stream);
    await ui.submit("Delete", { Purge: true });
    await ui.text("notices/copy");
    await ui.text("to 2 streams that your token may not list");
    assert.equal(await ui.page.getByText("hidden-").count(), 0, "placeholders that are shown as names");
  });

  await scenario("a search by key shows the key's dead letters", async (ui) => {
    const queue = { stream: "notices/letters", group: "workers" };
    await createStream(queue.stream, { records: [["ada", "dies"], ["bob", "dies"]] });
    await createQueue(queue, 2, "no card");
    await ui.open("queues", { ...queue, key: "ada" });
    await ui.rows("Unfinished jobs", ["Key", "Position", "State"], [["ada", "0:0", "dead"]]);
  });
});
