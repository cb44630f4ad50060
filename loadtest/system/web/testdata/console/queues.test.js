import assert from "node:assert/strict";
import { api, base64, binary, createQueue, createStream, hostile, oddName, receive, refused, shownBidi } from "./data.js";
import { suite } from "./driver.js";

suite("queues", async (scenario) => {
  await scenario("dead letters are shown, redriven and discarded", async (ui) => {
    const queue = { stream: "queues/jobs", group: oddName };
    await createStream(queue.stream, { records: [[hostile.url, hostile.markup, { [hostile.quotes]: hostile.bidi }], binary, "third", "fourth"] });
    await api("GroupService/CommitPositions", { stream: queue.stream, group: "not-a-queue", commits: [{ offset: 1 }] });
    await createQueue(queue, 4, hostile.quotes);

    await ui.open("queues", { prefix: "queues/jo" });
    await ui.rows("Queues", ["Queue", "Stream", "Backlog", "Dead letters"], [[oddName, queue.stream, "0", "4"]]);
    await ui.click(oddName, "link");
    const { letters } = await api("QueueService/ListDeadLetters", queue);
    const id = (offset) => letters.find((l) => l.record.offset === String(offset)).id ?? "0";
    await ui.text("binary, 7 B: 00 ff fe 3c 62 3e 80");

    await ui.click(`View letter ${id(0)}`);
    await ui.rows("Headers", ["Header", "Value"], [[hostile.quotes, shownBidi]]);
    assert.deepEqual(await ui.page.locator("dialog pre").allTextContents(), [hostile.quotes, hostile.url, hostile.markup, shownBidi]);
    await ui.checkMarkup();
    await ui.finish("Close");

    // The second half of a double click changes nothing, so this letter is still there at the end.
    await ui.role("button", `Redrive letter ${id(2)}`).dispatchEvent("click", { detail: 2 });
    await ui.click(`Discard letter ${id(2)}`);
    await ui.role("button", "Discard").dispatchEvent("click", { detail: 2 });
    await ui.finish("Cancel");

    await ui.click(`Redrive letter ${id(0)}`);
    await ui.fact("Dead letters", "3");
    await ui.rows("Dead letters", ["Attempts"], [["1"], ["1"], ["1"]]);
    const [again] = await receive(queue, 1);
    assert.deepEqual([again.redriven, again.record.value], [true, base64(hostile.markup)]);

    await ui.click(`Discard letter ${id(1)}`);
    await ui.finish("Discard");
    await ui.fact("Dead letters", "2");
    await ui.click("Redrive all");
    await ui.finish("Redrive");
    await ui.text("No dead letters");
    assert.deepEqual((await receive(queue, 2)).map((d) => d.record.value).sort(), [base64("fourth"), base64("third")].sort());
  });

  await scenario("workers and jobs are shown, and a job is cancelled", async (ui) => {
    const queue = { stream: "queues/orders", group: "workers" };
    const traceback = `Traceback (most recent call last):\n  File "shop.py", line 7, in charge\n    ${hostile.markup}\nValueError: no card`;
    await createStream(queue.stream, { records: ["dies", "fails", "runs", "waits", ["key", "later", { "varve-delay": "1h" }]] });
    await api("QueueService/ConfigureQueue", { ...queue, settings: { lease: "3600s" } });
    await ui.open("queues", { stream: queue.stream });
    await ui.rows("Queues", ["Ready", "Workers", "State"], [["4", "0", "no workers"]]);

    const [dies, fails] = await receive({ ...queue, worker: hostile.markup }, 3);
    await api("QueueService/Reject", { ...queue, receipts: [dies.receipt], reason: traceback });
    await api("QueueService/Nack", { ...queue, receipts: [fails.receipt], delay: "3600s", reason: traceback });
    await ui.open("queues", queue);
    for (const label of ["Ready", "Running", "Retrying", "Delayed", "Dead letters", "Workers"]) await ui.fact(label, "1");
    await ui.text("1 job failed and will be retried.");
    await ui.text(/oldest for \d/);
    await ui.text(hostile.markup);
    await ui.rows("Unfinished jobs", ["State", "Last error"], [["retrying", "ValueError: no card"], ["running", "–"]]);
    await ui.rows("Dead letters", ["Reason"], [["ValueError: no card"]]);
    await ui.click("View letter 0");
    assert.equal(await ui.page.locator("dialog pre").first().innerText(), traceback);
    await ui.finish("Close");

    ui.expectFailure(404, "GetJob");
    await ui.click("Find job");
    await ui.submit("Find", { Offset: "99" });
    await ui.role("alert").waitFor();
    await ui.finish("Find", { Offset: "1" });
    await ui.fact("Job state", "retrying");
    await ui.checkMarkup();
    await ui.click("Cancel job");
    await ui.finish("Cancel the job");
    await ui.fact("Job state", "cancelled");
    await ui.fact("Retrying", "0");

    await ui.click("Find job");
    await ui.finish("Find", { Offset: "3" });
    await receive(queue, 1);
    await ui.click("Cancel job");
    await ui.finish("Cancel the job");
    await ui.text("The job was not cancelled, because it is running.");
  });

  await scenario("a queue probes, and gets a back-off and a rate limit", async (ui) => {
    const queue = { stream: "queues/outage", group: "workers" };
    await createStream(queue.stream, { records: Array(5).fill("job") });
    await api("QueueService/Nack", { ...queue, receipts: (await receive(queue, 5)).map((d) => d.receipt) });
    await ui.open("queues", queue);
    await ui.text("the queue only probes");
    await ui.fact("Outage grace period", "15m");
    await ui.click("Edit settings");
    await ui.submit("Save", { "Rate limit": "fast" });
    await ui.text("Enter a number");
    await ui.finish("Save", { "Retry delay": "2s", "Longest retry delay": "1m", "Rate limit": "0.5", "Outage grace period": "1h" });
    for (const fact of [["Retry delay", "2s"], ["Longest retry delay", "1m"], ["Rate limit", "0.5/s"], ["Outage grace period", "1h"]]) await ui.fact(...fact);
    await ui.click("Edit settings");
    await ui.finish("Save", { "Rate limit": "0" });
    await ui.fact("Rate limit", "none");
    await ui.click("Edit settings");
    await ui.finish("Save", { "Retry delay": "", "Outage grace period": "" });
    for (const fact of [["Retry delay", "250ms to 20m"], ["Longest retry delay", "1m"], ["Outage grace period", "15m"]]) await ui.fact(...fact);
  });

  await scenario("a filter is set, refused, kept and removed", async (ui) => {
    const queue = { stream: "queues/filtered", group: "workers" };
    await createStream(queue.stream, { records: [["k", "answer", { role: "agent" }], ["k", "question", { role: "user" }]] });
    await ui.open("queues", { stream: queue.stream });
    await ui.click("Create queue");
    await ui.page.getByText("More settings").click();
    await ui.finish("Create", { Name: queue.group, Filter: "role=user" });
    await ui.fact("Filter", "role=user");
    assert.equal((await receive(queue, 1))[0].record.value, base64("question"));

    const { message } = await api("QueueService/ConfigureQueue", { ...queue, settings: { filter: hostile.markup } }).catch((error) => error);
    ui.expectFailure(400, "ConfigureQueue");
    await ui.click("Edit settings");
    await ui.submit("Save", { Filter: hostile.markup });
    await ui.text(message.split("invalid_argument: ")[1]);
    await ui.checkMarkup();
    await api("QueueService/ConfigureQueue", { ...queue, settings: { filter: "!draft" }, confirm: true }); // The open form must not undo this.
    await ui.finish("Save", { Filter: "role=user", Lease: "2m" });
    await ui.fact("Filter", "!draft");

    await ui.click("Edit settings");
    await ui.finish("Save", { Filter: "" });
    await ui.fact("Filter", "none");

    await ui.open("queues", { stream: queue.stream });
    await ui.click("Create queue");
    ui.expectFailure(409, "ConfigureQueue");
    await ui.submit("Create", { Name: queue.group });
    await ui.text("exists already");
    await ui.finish("Cancel");
  });

  await scenario("dead letters have pages, and are discarded together", async (ui) => {
    const queue = { stream: "queues/many", group: "workers" };
    await createStream(queue.stream, { records: Array(27).fill("job") });
    await createQueue(queue, 27, "broken");
    await ui.open("queues", queue);
    await ui.rows("Dead letters", ["Reason"], Array(25).fill(["broken"]));
    await ui.click("Next");
    await ui.rows("Dead letters", ["Reason"], Array(2).fill(["broken"]));
    await ui.click("Discard all");
    await ui.finish("Discard");
    await ui.fact("Dead letters", "0");
    await ui.fact("Backlog", "0");
  });

  await scenario("a queue is created, changed and deleted", async (ui) => {
    const queue = { stream: "queues/mail", group: "senders" };
    await createStream(queue.stream, { records: ["a", "b"] });
    await ui.open("queues", { stream: queue.stream });
    await ui.text("This stream has no queue");
    await ui.click("Create queue");
    await ui.finish("Create", { Name: queue.group });
    await ui.fact("Backlog", "2");

    await ui.click("Edit settings");
    await ui.submit("Save", { Lease: "soon" });
    await ui.text("Enter a duration");
    await api("QueueService/ConfigureQueue", { ...queue, settings: { maxUnfinished: 500 } }); // The open form must not undo this.
    await ui.finish("Save", { Lease: "2m", Attempts: "7" });
    await ui.fact("Lease", "2m");
    assert.deepEqual((await api("QueueService/DescribeQueue", queue)).settings, { lease: "120s", maxAttempts: 7, maxUnfinished: 500 });

    await ui.click("Edit settings");
    await ui.role("checkbox", "Order by key").check();
    await ui.finish("Save", { "Job timeout": "5m" });
    await ui.fact("Order", "by key");
    await ui.fact("Job timeout", "5m");
    await ui.click("Pause");
    await ui.text("The queue is paused");
    assert.equal((await api("QueueService/Receive", queue)).deliveries, undefined);
    await ui.click("Resume");
    await ui.role("button", "Pause").waitFor();
    await receive(queue, 1);

    // A refresh may follow the delete.
    ui.expectFailure(404, "DescribeQueue");
    ui.expectFailure(404, "ListDeadLetters");
    ui.expectFailure(404, "ListJobs");
    await ui.click("Delete queue");
    await ui.finish("Delete", { "Type the name to confirm": queue.group });
    await ui.heading("Queues");
    await refused("not_found", "QueueService/DescribeQueue", queue);
  });
});
