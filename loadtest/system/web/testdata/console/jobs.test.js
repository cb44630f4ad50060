import assert from "node:assert/strict";
import { api, base64, createQueue, createStream, hostile, receive } from "./data.js";
import { suite } from "./driver.js";

const label = "Unfinished jobs";

suite("unfinished jobs", async (scenario) => {
  await scenario("a key that waits behind a failing job is found, retried and cancelled", async (ui) => {
    const queue = { stream: "jobs/chats", group: "agent" };
    const key = hostile.markup;
    await createStream(queue.stream, { records: [[key, "first"], ["bob", "runs"], ["eve", "later"], [key, "second"], [key, "third"]] });
    await api("QueueService/ConfigureQueue", { ...queue, settings: { ordered: true, lease: "3600s" } });
    const [first] = await receive({ ...queue, worker: "w" }, 3);
    await api("QueueService/Nack", { ...queue, receipts: [first.receipt], delay: "3600s", reason: `${hostile.quotes}\nline two` });

    await ui.open("queues", { stream: queue.stream });
    await ui.rows("Queues", ["Retrying", "State"], [["1", "retrying"]]);
    await ui.open("queues", queue);
    await ui.text("Later jobs with the same key are blocked.");
    await ui.fact("Ready", "0");
    await ui.fact("Blocked", "2");
    await ui.rows(label, ["Key", "Position", "State", "Failures", "Last error"], [
      [key, "0:0", "retrying", "1", hostile.quotes], ["bob", "0:1", "running", "0", "–"], ["eve", "0:2", "running", "0", "–"],
      [key, "0:3", "blocked", "0", "–"], [key, "0:4", "blocked", "0", "–"],
    ]);
    assert.match((await ui.readTable(label, ["Time"])).join("|"), /^due in \w+\|started /);
    assert.equal(await ui.page.locator(".badge.good").count(), 0, "green badges");
    assert.equal(await ui.role("button", "Cancel job 0:1").count(), 0, "buttons that cancel a running job");
    await ui.click(hostile.quotes);
    await ui.text("line two");
    await ui.checkMarkup();
    await ui.finish("Close");

    await ui.field("Search by key").fill("nobody");
    await ui.text("This key has no unfinished jobs");
    await ui.field("Search by key").fill(key);
    await ui.rows(label, ["Position"], [["0:0"], ["0:3"], ["0:4"]]);
    await ui.page.reload();
    await ui.click("Cancel job 0:4");
    await ui.finish("Cancel");
    await ui.click("Cancel job 0:3");
    await ui.finish("Cancel the job");
    await ui.rows(label, ["Position"], [["0:0"], ["0:4"]]);

    await ui.click("Retry now: job 0:0");
    await ui.rows(label, ["State"], [["waiting"], ["blocked"]]);
    const [again] = await receive(queue, 1);
    assert.equal(again.record.value, base64("first"));

    // No job is retrying now, but none has succeeded either.
    const described = await api("QueueService/DescribeQueue", queue);
    for (const [doneRate, state] of [[0, "failing"], [1, "active"]]) {
      await ui.page.route("**/DescribeQueue", (route) => route.fulfill({ json: { ...described, activity: { workers: 1, failedRate: 1, doneRate } } }));
      await ui.open("queues", { stream: queue.stream });
      await ui.rows("Queues", ["Retrying", "State"], [["0", state]]);
    }
  });

  await scenario("a redriven job of a feed is retried and cancelled", async (ui) => {
    const queue = { stream: "jobs/all", group: "agent" };
    await api("FeedService/CreateFeed", { stream: queue.stream, feed: { patterns: ["chat/*"] }, requestId: "create" });
    await createStream("jobs/chat/ada", { records: ["hello"] });
    await createQueue(queue, 1, "broken");
    await api("QueueService/RedriveDeadLetters", { ...queue, all: true });
    const [redriven] = await receive(queue, 1);
    await api("QueueService/Nack", { ...queue, receipts: [redriven.receipt], delay: "3600s", reason: "again" });
    await ui.open("queues", { ...queue, key: "jobs/chat/ada" });
    await ui.click("Retry now: job 0:0");
    await ui.text("Job 0:0 is due now.");
    await ui.click("Cancel job 0:0");
    await ui.finish("Cancel the job");
    assert.equal((await api("JobService/GetJob", queue)).job.state, "JOB_STATE_CANCELLED");
  });

  await scenario("an idle queue is not listed, and empty pages are skipped", async (ui) => {
    const queue = { stream: "jobs/idle", group: "agent" };
    await createStream(queue.stream, { records: ["ready", ["key", "later", { "varve-delay": "1h" }]] });
    await api("QueueService/ConfigureQueue", queue);
    const job = (offset) => ({ offset, key: base64("key"), status: { state: "JOB_STATE_WAITING" } });
    const pages = { "": { nextPageToken: "a" }, a: { jobs: [job("7")], nextPageToken: "b" }, b: { nextPageToken: "c" }, c: { jobs: [job("9")] } };
    let calls = 0;
    await ui.page.route("**/ListJobs", (route) => {
      calls++;
      return route.fulfill({ json: pages[route.request().postDataJSON().pageToken] });
    });
    await ui.open("queues", queue);
    await ui.text("No job is running, retrying or postponed");
    await ui.page.waitForResponse("**/DescribeQueue");
    assert.equal(calls, 0, "calls of ListJobs");

    await ui.field("Search by key").fill("key");
    await ui.rows(label, ["Position"], [["0:7"]]);
    await ui.click("Next");
    await ui.rows(label, ["Position"], [["0:9"]]);
  });
});
