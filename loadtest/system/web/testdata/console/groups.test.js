import { api, append, createStream, hostile, joinGroup, oddName, refused, shownBidi } from "./data.js";
import { suite } from "./driver.js";

suite("groups", async (scenario) => {
  const [stream, group] = ["groups/orders", `groups/${oddName}`];
  await createStream(stream, { shards: 2, records: ["a", "b", "c", "d", "e"] });
  await append(stream, ["f"], 1);
  await joinGroup(group, stream, { member: "member-1", client: `${hostile.markup} ${hostile.bidi}`, offset: 2 });

  await scenario("a group shows its lag and members, and is deleted once they have left", async (ui) => {
    await ui.open("groups");
    await ui.field("Namespace").selectOption("groups");
    await ui.rows("Groups", ["Group", "State", "Members", "Lag"], [[group, "Active", "1", "4"]]);
    await ui.click(group, "link");
    await ui.rows("Members", ["Member", "Client", "Shards"], [["member-1", `${hostile.markup} ${shownBidi}`, "2"]]);
    await ui.rows("Positions", ["Shard", "Position", "Next offset", "Lag", "Owner"], [["0", "2", "5", "3", "member-1"], ["1", "–", "1", "1", "member-1"]]);
    await append(stream, ["g", "h"]);
    await ui.fact("Lag", "6");

    ui.expectFailure(400, "CommitPositions");
    await ui.click("Reset position");
    await ui.submit("Reset");
    await ui.role("alert").filter({ hasText: "member" }).waitFor();
    await ui.finish("Cancel");

    ui.expectFailure(400, "DeleteGroup");
    await ui.click("Delete group");
    await ui.submit("Delete");
    await ui.role("alert").filter({ hasText: "members" }).waitFor();
    await api("ConsumerService/LeaveGroup", { group, streams: [stream], member: "member-1" });
    ui.expectFailure(404, "DescribeGroup"); // A refresh may follow the delete.
    await ui.finish("Delete");
    await ui.heading("Groups");
    await refused("not_found", "ConsumerService/DescribeGroup", { group });
  });

  await scenario("a group that never had members is listed too", async (ui) => {
    await createStream("groups/ledger", { records: ["a", "b", "c"] });
    await api("GroupService/CommitPositions", { stream: "groups/ledger", group: "script", commits: [{ offset: 1 }] });
    await ui.open("groups", { namespace: "groups" });
    await ui.rows("Groups that have only positions", ["Group", "Stream", "Lag"], [["groups/script", "groups/ledger", "2"]]);
  });

  await scenario("a panel says that it is paused while its text is selected", async (ui) => {
    await ui.open("groups", { group: "groups/script", stream: "groups/ledger" });
    await ui.fact("Lag", "2");
    await ui.role("heading", "Positions").selectText();
    await append("groups/ledger", ["d"]);
    await ui.page.locator("[data-paused]").waitFor();
    await ui.page.evaluate(() => getSelection().removeAllRanges());
    await ui.fact("Lag", "3");
    await ui.page.locator("[data-paused]").waitFor({ state: "detached" });
  });

  await scenario("a transaction shows the group that waits for it, and is aborted", async (ui) => {
    const [stream, group, id] = ["groups/payments", "groups/billing", `groups/${hostile.markup}`];
    await createStream(stream, { records: ["a", "b"] });
    await joinGroup(group, stream, { member: "m", client: "test", offset: 1 });
    const { generation } = (await api("ConsumerService/DescribeGroup", { group })).group.members[0].assigned[0];
    const { producer } = await api("TransactionService/InitTransactions", { id, timeout: "600s" });
    await api("ConsumerService/CommitShards", { group, member: "m", stream, commits: [{ generation, offset: 2 }], transaction: producer });
    await ui.open("transactions");
    await ui.rows("Transactions", ["Id", "State", "Shards"], [[id, "open", "1"]]);
    await ui.click(id, "link");
    await ui.rows("Shards", ["Stream", "Waiting groups"], [[stream, "billing"]]);
    await ui.click("Abort transaction");
    await ui.finish("Abort");
    await ui.fact("State", "aborted");
  });

  await scenario("a Kafka group shows its member", async (ui) => {
    await ui.open("groups", { namespace: "default" });
    await ui.rows("Groups", ["Group", "State", "Streams"], [["default/kafka-readers", "ActiveKafka", "default/topic"]]);
    await ui.click("default/kafka-readers", "link");
    await ui.text("Kafka client <img src=x onerror=alert(1)> at");
    await ui.rows("Members", ["Shards"], [["1"]]);
  });

  await scenario("a stream lists its groups without members, but not its queues", async (ui) => {
    const stream = "groups/audit";
    await createStream(stream, { shards: 2 });
    await append(stream, ["a", "b", "c"], 1);
    await api("GroupService/CommitPositions", { stream, group: "reader", commits: [{ shard: 1, offset: 1 }] });
    await api("QueueService/ConfigureQueue", { stream, group: "workers" });
    await ui.open("groups", { stream });
    await ui.rows("Groups", ["Group", "State", "Lag"], [["groups/reader", "No members", "2"]]);
    await ui.click("groups/reader", "link");
    await ui.rows("Positions", ["Shard", "Position"], [["0", "–"], ["1", "1"]]);

    const resets = [["The end", {}, "3"], ["The oldest record", {}, "0"], ["An offset", { Shard: "1", Offset: "2" }, "2"], ["A time", { Time: "2001-01-01T00:00" }, "0"]];
    for (const [label, values, position] of resets) {
      await ui.click("Reset position");
      await ui.field("Move to").selectOption({ label });
      await ui.finish("Reset", values);
      await ui.rows("Positions", ["Position"], [["0"], [position]]);
    }
    await ui.click("Reset position");
    await ui.submit("Reset", { Offset: "1" });
    await ui.text("Clear the offset");
  });
});
