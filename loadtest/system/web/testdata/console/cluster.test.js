import assert from "node:assert/strict";
import { brokers, call, eventually } from "../cluster.mjs";
import { api, append, createStream, hostile } from "./data.js";
import { suite } from "./driver.js";

suite("cluster", async (scenario) => {
  await scenario("the overview shows health, traffic and cost", async (ui) => {
    const stream = "cluster/busy";
    await createStream(stream);
    await ui.open("overview");
    await ui.role("status", "Health").filter({ hasText: "Healthy. 3 brokers running" }).waitFor();
    await ui.fact("Brokers running", "3 of 3");
    await ui.fact("Last verified snapshot", "None");
    assert.equal(await ui.role("region", "Remaining steps after the restore").count(), 0, "a new cluster has no steps");
    await ui.text("a month for storage alone, at Amazon S3 Standard prices");
    await ui.rows("Bucket cost", ["Item"], [["Storage"]]);
    await eventually(async () => {
      await append(stream, ["traffic"]);
      assert.ok((await ui.readTable("Busiest streams", ["Stream"])).flat().includes(stream), `${stream} is among the busiest streams`);
    });
    await eventually(async () => {
      await api("StreamService/Read", { stream, fromStart: true });
      const rows = await ui.readTable("Load and disks", ["Read/s", "Log in use", "Disk free"]);
      assert.ok(rows.some(([read]) => read !== "0 B"), "a broker has served reads");
      for (const [, log, free] of rows) assert.match(`${log}, ${free}`, /B of .*iB, .*iB$/);
    });
  });

  await scenario("requests are projected once they were counted for an hour", async (ui) => {
    const json = { brokers: [{ broker: "b1", period: "3600s", puts: "1000" }] };
    await ui.page.route("**/varve.v1.UsageService/GetBucketRequests", (route) => route.fulfill({ json }));
    await ui.open("overview");
    await ui.text("$3.60 a month, at Amazon S3 Standard prices");
  });

  await scenario("the overview shows the steps after a restore, and the age of the backup", async (ui) => {
    const json = {
      steps: ["run `varve cluster inherit --yes` once the old cluster is gone", `check ${hostile.markup}`],
      backup: { verifiedSnapshot: "1-7", verifiedTime: new Date(Date.now() - 3 * 3600_000).toISOString() },
    };
    await ui.page.route("**/varve.v1.HealthService/GetClusterHealth", (route) => route.fulfill({ json }));
    await ui.open("overview");
    await ui.fact("Last verified snapshot", "3h ago");
    assert.deepEqual(await ui.role("region", "Remaining steps after the restore").getByRole("listitem").allTextContents(),
      ["Run varve cluster inherit --yes once the old cluster is gone.", `Check ${hostile.markup}.`]);
    await ui.role("status", "Health").filter({ hasText: "Healthy. 3 brokers running" }).waitFor();
    json.backup.failure = "an object is missing";
    await ui.text("The newest snapshot failed its verification");
  });

  await scenario("brokers, replicas and catalog members are listed", async (ui) => {
    await createStream("cluster/replicated", { records: ["a"] });
    await ui.open("brokers");
    await ui.rows("Brokers", ["Zone", "State", "Address"], brokers.map((b) => [b.name, "Up", b.url]));
    await ui.rows("Catalog members", ["State"], [["Healthy"], ["Healthy"], ["Healthy"]]);
    await ui.field("Stream").fill("cluster/replicated");
    await eventually(async () => {
      await ui.click("Show replicas");
      await ui.role("table", "Replicas").or(ui.role("alert")).first().waitFor();
      const [[leader, replicas]] = await ui.readTable("Replicas", ["Leader", "Replicas"]);
      assert.match(leader, /^broker-\d$/);
      assert.deepEqual(replicas.match(/broker-\d/g).sort(), brokers.map((b) => b.name));
    });
  }, { broker: brokers[2] });

  await scenario("a snapshot is taken, verified, described and deleted", async (ui) => {
    await ui.open("snapshots");
    await ui.text("No snapshots");
    await ui.click("Take snapshot");
    await ui.text("Complete");
    const [{ id, streams }] = (await api("ClusterService/ListSnapshots")).snapshots;
    await ui.open("overview");
    await ui.text(`Snapshot ${id}`);
    await ui.open("snapshots");
    await ui.click(`Details of snapshot ${id}`);
    await ui.heading(`Snapshot ${id}`);
    await ui.fact("Streams", streams);
    await ui.finish("Close");
    await ui.click(`Delete snapshot ${id}`);
    await ui.finish("Delete");
    await ui.role("button", `Delete snapshot ${id}`).waitFor({ state: "detached" });
    await eventually(async () => assert.notEqual((await call("ClusterService/ListSnapshots")).snapshots?.[0].state, "kept"));
  });
});
