import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { eventually } from "../cluster.mjs";
import { api, append, createStream, hostile, refused } from "./data.js";
import { suite } from "./driver.js";

suite("feeds and push", async (scenario) => {
  await scenario("a feed is created and shown, and a purge names it", async (ui) => {
    const [stream, source] = ["feeds/all", "feeds/chat/ada"];
    await ui.open("streams");
    await ui.click("Create feed");
    ui.expectFailure(400, "CreateFeed");
    await ui.submit("Create", { Name: stream, Patterns: "chat/[0-9]" });
    await ui.text("can match no stream");
    await ui.finish("Create", { Patterns: "chat/*", "Retention age": "2d" });
    await ui.fact("Sources", "feeds/chat/*");
    await ui.fact("Lag", "none");
    await ui.text("Append one to a stream that matches");
    assert.equal(await ui.role("button", "Append record").count(), 0);
    await ui.click("Shards", "link");
    await ui.rows("Shards", ["Shard"], [["0"]]);
    assert.equal(await ui.role("button", "Add shards").count(), 0);
    await ui.open("streams", { q: stream });
    await ui.rows("Streams", ["Name", "Retention"], [[`${stream}feed`, "2d"]]);

    await createStream(source, { records: ["hello"] });
    await ui.open("streams", { stream: source });
    await ui.click("Delete stream");
    await ui.submit("Delete", { "Type the name to confirm": source, Purge: true });
    await ui.heading("Feeds may hold copies");
    await ui.text(stream);
    await ui.text(/no reader gets the copies in these feeds, and they are erased by \d{4}-/);
    await ui.finish("Close");
    await ui.heading("Streams");

    await ui.page.route("**/DescribeFeed", (route) => route.fulfill({ json: {
      lag: { sources: "1", records: "3", age: "90s", error: hostile.markup }, missed: { deleted: "2", lastSource: source, lastTime: new Date() },
    } }));
    await ui.open("streams", { stream });
    await ui.fact("Lag", "3 records, the oldest for 1m 30s");
    await ui.fact("Missed records", "2 of deleted sources, 0 trimmed or compacted");
    await ui.text(hostile.markup);

    await ui.page.route("**/GetClusterHealth", (route) => route.fulfill({ json: { notices: ["feed feeds/all has recently missed 2 records"] } }));
    await ui.open("overview");
    await ui.text("has recently missed 2 records");
  });

  await scenario("a feed's patterns are changed, and figures that are not known do not read as none", async (ui) => {
    const stream = "feeds/changing";
    await api("FeedService/CreateFeed", { stream, feed: { patterns: ["a/*"] }, requestId: "create" });
    await ui.open("streams", { stream });
    await ui.click("Edit patterns");
    assert.equal(await ui.field("Patterns").inputValue(), "a/*");
    ui.expectFailure(400, "SetFeedPatterns");
    await ui.submit("Save", { Patterns: "b/[0-9]" });
    await ui.text("can match no stream");
    await ui.finish("Save", { Patterns: "b/* c/*" });
    await ui.fact("Sources", "feeds/b/*feeds/c/*");
    await ui.click("Edit patterns");
    assert.equal(await ui.field("Patterns").inputValue(), "b/* c/*");
    await ui.finish("Cancel");

    for (const [json, lag, missed] of [
      [{ lag: { incomplete: true } }, "unknown", "none"],
      [{ partial: true }, "unknown", "unknown"],
      [{ lag: { sources: "1", records: "3" } }, "3 records", "none"],
      [{ lag: { sources: "1", records: "3" }, missed: { removed: "2" }, partial: true }, "at least 3 records", "at least 0 of deleted sources, 2 trimmed or compacted"],
    ]) {
      await ui.page.route("**/DescribeFeed", (route) => route.fulfill({ json }));
      await ui.open("streams", { stream });
      await ui.fact("Lag", lag);
      await ui.fact("Missed records", missed);
    }
  });

  await scenario("a push gets headers and a content type, and shows its warnings", async (ui) => {
    const calls = [];
    const receiver = createServer((request, response) => {
      calls.push(request.headers);
      response.writeHead(200, { Connection: "close" }).end();
    }).listen(0, "127.0.0.1").unref();
    await once(receiver, "listening");
    const queue = { stream: "feeds/expiring", group: "mail" };
    const token = "Bearer top:secret";

    async function nextCall() {
      const before = calls.length;
      await append(queue.stream, ["job"]);
      await eventually(() => assert.ok(calls.length > before, "the job is pushed"));
      return calls.at(-1);
    }

    await createStream(queue.stream, { ttl: "86400s" });
    await api("QueueService/ConfigureQueue", { ...queue, settings: { expireJobs: true } });
    await ui.open("queues", queue);
    await ui.click("Set up push");
    await ui.submit("Save", { URL: `http://127.0.0.1:${receiver.address().port}/hook`, Headers: "X-Team: a\nsecret" });
    await ui.text("Line 2 is not valid");
    await ui.submit("Save", { Headers: "X-Team: a\nx-team: b" });
    await ui.text("Line 2 repeats an earlier name");
    await ui.submit("Save", { Headers: `Authorization: ${token}\n\nX-Team: a`, "Content type": "text/csv" });
    await ui.heading("Signing secret");
    await ui.finish("Close");
    await ui.fact("Headers", "Authorization, X-Team");
    await ui.fact("Content type", "text/csv");
    await ui.role("region", "Push").getByText(/expires/).waitFor();

    await ui.click("Edit push");
    assert.equal(await ui.field("Headers").inputValue(), "");
    const kept = await ui.page.evaluate(() => JSON.stringify([location.href, { ...localStorage }, { ...sessionStorage }, document.body.outerHTML]));
    assert.ok(!kept.includes("top:secret"), "the value is not in the URL, the storage or the page");
    await ui.finish("Save", { Concurrency: "2" });
    const sent = await nextCall();
    assert.deepEqual([sent.authorization, sent["x-team"], sent["content-type"]], [token, "a", "text/csv"]);

    await ui.click("Edit push");
    await ui.submit("Save", { Headers: "X-Team: b", "Remove all headers": true });
    await ui.text("Either enter headers or remove them all.");
    await ui.finish("Save", { Headers: "", "Content type": "" });
    await ui.fact("Headers", "none");
    await ui.fact("Content type", "chosen from each value");
    assert.equal((await nextCall()).authorization, undefined);
  });

  await scenario("a push is set up, changed, rotated, resumed and removed", async (ui) => {
    const calls = [];
    const receiver = createServer((request, response) => {
      calls.push(request.headers);
      response.writeHead(calls.length === 1 ? 500 : 200, { Connection: "close" }).end(hostile.markup);
    }).listen(0, "127.0.0.1").unref();
    await once(receiver, "listening");
    const url = `http://127.0.0.1:${receiver.address().port}/hook`;
    const queue = { stream: "feeds/orders", group: "mail" };

    async function verifyShownSecret(body) {
      const secret = await ui.page.locator("dialog .secret").textContent();
      await ui.finish("Close");
      await append(queue.stream, [body]);
      const sign = (c) => createHmac("sha256", Buffer.from(secret.slice("whsec_".length), "base64")).update(`${c["webhook-id"]}.${c["webhook-timestamp"]}.${body}`).digest("base64");
      await eventually(() => assert.ok(calls.some((c) => c["webhook-signature"].includes(sign(c))), "a call is signed with the secret"));
      assert.ok(!(await ui.page.content()).includes(secret), "the secret has left the page");
    }

    await createStream(queue.stream);
    await api("QueueService/ConfigureQueue", queue);
    await ui.open("queues", queue);
    await ui.click("Set up push");
    await ui.submit("Save", { URL: url });
    await verifyShownSecret("first");
    await ui.text("onerror=alert(1)");

    await ui.click("Edit push");
    await ui.submit("Save", { Concurrency: "0" });
    await ui.text("Enter a value above 0.");
    await ui.finish("Save", { Concurrency: "2" });
    await ui.fact("Concurrency", "2 for each shard");
    await ui.fact("URL", url);
    assert.equal(await ui.role("button", "Set up push").count(), 0);

    await ui.click("Rotate secret");
    await ui.submit("Rotate", { Overlap: "1h" });
    await verifyShownSecret("second");
    await ui.text("Previous secret signs until");
    await ui.checkMarkup();

    const json = { ...(await api("PushService/DescribePush", queue)), pausedByRestore: true };
    await ui.page.route("**/DescribePush", (route) => route.fulfill({ json }));
    await ui.click("Pause");
    await ui.text("A restore or an undelete has paused the push.");
    await ui.open("queues", queue);
    await ui.click("Resume");
    await ui.role("button", "Pause").waitFor();

    await ui.click("Remove push");
    await ui.finish("Remove");
    await ui.role("button", "Set up push").waitFor();
    await refused("not_found", "PushService/DescribePush", queue);
  });
});
