import assert from "node:assert/strict";
import { call, eventually } from "../cluster.mjs";
import { api, append, createQueue, createStream, createTable, joinGroup } from "./data.js";
import { suite } from "./driver.js";

/** Waits until a stream hibernates, and returns its epoch, which rises whenever the stream wakes. */
function hibernated(stream) {
  return eventually(async () => {
    const { state, epoch } = await call("ClusterService/DescribeShard", { stream });
    assert.equal(state, "hibernating", `state of ${stream}`);
    return BigInt(epoch);
  });
}

suite("idle cluster", async (scenario) => {
  await scenario("a new cluster asks for no token, and its pages say how to begin", async (ui) => {
    for (const [section, text] of [["streams", "No streams yet"], ["groups", "No group has had members"], ["queues", "No queues"],
      ["tables", "No tables"], ["transactions", "No open transactions"], ["snapshots", "No snapshots"], ["tokens", "This cluster does not require tokens"]]) {
      await ui.open(section);
      await ui.text(text);
    }
  });

  await scenario("looking at lists wakes no stream", async (ui) => {
    const [stream, table, group] = ["idle/events", "idle/table", "idle/readers"];
    await createStream(stream, { records: ["a", "b", "c"] });
    await createQueue({ stream, group: "workers" }, 1, "broken");
    await joinGroup(group, stream, { member: "member-1", offset: 1 });
    await api("ConsumerService/LeaveGroup", { group, streams: [stream], member: "member-1" });
    await createTable(table, [["key", "value"]]);
    const before = [await hibernated(stream), await hibernated(table)];

    await ui.open("overview");
    await ui.role("table", "Bucket cost").waitFor();
    await ui.text("No appends right now");
    for (const [section, params, label, columns, rows] of [
      ["streams", {}, "Streams", ["Records"], [["3"], ["1"]]],
      ["streams", { stream, view: "shards" }, "Shards", ["State"], [["hibernating"]]],
      ["groups", {}, "Groups", ["Group", "Lag"], [[group, "2"]]],
      ["groups", { stream }, "Groups", ["Group", "Lag"], [[group, "2"]]],
      ["groups", { group }, "Positions", ["Position"], [["1"]]],
      ["queues", {}, "Queues", ["Backlog", "Dead letters"], [["2", "1"]]],
      ["queues", { stream, group: "workers" }, "Dead letters", ["Value"], [["a"]]],
      ["tables", {}, "Tables", ["Table"], [[table]]],
      ["brokers", { stream }, "Replicas", ["Replicas"], [["None: the shard is hibernating."]]],
    ]) {
      await ui.open(section, params);
      await ui.rows(label, columns, rows);
    }
    assert.deepEqual([await hibernated(stream), await hibernated(table)], before, "epochs after the visit");

    await append(stream, ["d"]);
    assert.ok((await hibernated(stream)) > before[0], "waking a stream raises its epoch");
  });

  await scenario("the list of queues asks only the streams that have one", async (ui) => {
    const names = Array.from({ length: 201 }, (_, i) => `many/s-${String(i).padStart(3, "0")}`);
    await createStream(names[0]);
    for (let i = 1; i < names.length; i += 20) await Promise.all(names.slice(i, i + 20).map((name) => createStream(name)));
    await api("QueueService/ConfigureQueue", { stream: names[200], group: "last" });
    await ui.open("queues", { prefix: "many/" });
    await ui.rows("Queues", ["Queue", "Stream"], [["last", names[200]]]);
    assert.equal((await api("ClusterService/DescribeShard", { stream: names[0] })).state, "created");
  });

  await scenario("the list of queues pauses among many queues", async (ui) => {
    const groups = Array.from({ length: 50 }, (_, i) => `q-${String(i).padStart(2, "0")}`);
    const names = Array.from({ length: 11 }, (_, i) => `busy/s-${String(i).padStart(2, "0")}`);
    for (const stream of names) await createStream(stream);
    await Promise.all(groups.map((group, i) => api("QueueService/ConfigureQueue", { stream: names[i % 10], group })));
    await api("QueueService/ConfigureQueue", { stream: names[10], group: "last" });
    await ui.open("queues", { prefix: "busy/" });
    await ui.text("Found 50 in the first 10 streams.");
    await ui.click("Search further");
    await ui.role("link", "last").waitFor();
  });

  await scenario("folders are browsed by the slashes in the names", async (ui) => {
    for (const name of ["tree/users/ada/1", "tree/users/ada/2", "tree/users/bob"]) await createStream(name);
    const label = "Folders and streams";
    await ui.open("streams");
    for (const link of ["Folders", "tree/", "users/"]) await ui.role("link", link).click();
    await ui.rows(label, ["Shards"], [[""], ["1"]]);
    await ui.role("link", "ada/").click();
    await ui.rows(label, ["Name", "Records"], [["1", "0"], ["2", "0"]]);
    await ui.role("link", "users").click();
    await ui.role("link", "bob").click();
    await ui.role("heading", "tree/users/bob").waitFor();
  });
});
