import assert from "node:assert/strict";
import { api, createQueue, createStream } from "./data.js";
import { suite } from "./driver.js";

async function activate(ui, name, role = "button") {
  await ui.tabTo(ui.role(role, name));
  await ui.page.keyboard.press("Enter");
}

async function type(ui, label, text) {
  await ui.tabTo(ui.field(label));
  await ui.page.keyboard.type(text);
}

suite("keyboard", async (scenario) => {
  await scenario("a stream is found, read and appended to without a mouse", async (ui) => {
    const stream = "keyboard/notes";
    await createStream(stream, { records: ["first"] });
    await ui.open("tables");
    await ui.heading("Tables");
    await activate(ui, "Streams", "link");
    await ui.field("Search by name").waitFor();
    await ui.page.keyboard.press("/");
    await ui.page.keyboard.insertText(stream);
    await ui.rows("Streams", ["Name"], [[stream]]);
    await activate(ui, stream, "link");
    await activate(ui, "Record 0 of shard 0");
    await ui.role("group", "Details of record 0").waitFor();

    await activate(ui, "Append record");
    await ui.heading("Append record");
    await ui.page.keyboard.press("Escape");
    await ui.role("button", "Append record").and(ui.page.locator(":focus:not([aria-busy])")).waitFor();
    await ui.page.keyboard.press("Enter");
    await type(ui, "Value", "second");
    await activate(ui, "Append");
    await ui.rows("Records", ["Value"], [["second"], ["first"]]);
  });

  await scenario("a dead letter is redriven without a mouse", async (ui) => {
    const queue = { stream: "keyboard/jobs", group: "workers" };
    await createStream(queue.stream, { records: ["job"] });
    await createQueue(queue, 1, "broken");
    await ui.open("queues", { prefix: queue.stream });
    await activate(ui, queue.group, "link");
    await activate(ui, /^Redrive letter/);
    await ui.text("No dead letters");
    assert.equal((await api("QueueService/DescribeQueue", queue)).deadLetters, undefined);
  });
});
