// These scenarios leave the cluster without its third broker.

import { brokers } from "../cluster.mjs";
import { createStream } from "./data.js";
import { suite } from "./driver.js";

suite("failure", async (scenario) => {
  const [stream, victim] = ["failure/orders", brokers[2]];
  await createStream(stream, { records: ["a"] });

  await scenario("a broker is drained, and put back in service", async (ui) => {
    await ui.open("brokers");
    await ui.click(`Drain ${victim.name}`);
    await ui.finish("Drain");
    await ui.rows("Brokers", ["State"], [["Up"], ["Up"], ["Draining"]]);
    await ui.click(`Undo drain of ${victim.name}`);
    await ui.rows("Brokers", ["State"], [["Up"], ["Up"], ["Up"]]);
  });

  await scenario("a page says so when its broker stops answering", async (ui) => {
    await ui.open("snapshots");
    await ui.role("table", "Snapshots").or(ui.page.getByText("No snapshots")).waitFor();
    ui.expectFailure("net::ERR_", "");
    const other = await ui.page.context().newPage();
    await other.goto(`${brokers[0].url}/#/overview`);
    const health = other.getByRole("status", { name: "Health" });
    await health.filter({ hasText: "Healthy" }).selectText();
    process.kill(victim.pid, "SIGKILL");
    await ui.text("The broker does not answer");
    await ui.role("button", "Try again").waitFor();
    await health.filter({ hasText: /Degraded|Unhealthy/ }).or(other.getByRole("alert")).first().waitFor(); // The selection does not keep "Healthy".
  }, { broker: victim });

  await scenario("the other brokers show what is wrong and what to do", async (ui) => {
    ui.expectFailure(504, ""); // A call may wait for the broker that is gone.
    await ui.open("overview");
    await ui.role("status", "Health").filter({ hasText: `Broker ${victim.name} is down` }).waitFor();
    await ui.text("What to do:");
    await ui.open("brokers");
    await ui.rows("Brokers", ["State"], [["Up"], ["Up"], ["Down"]]);
    await ui.role("table", "Shards with a problem").getByRole("row").filter({ hasText: stream }).filter({ hasText: "Under-replicated" }).waitFor();
    await ui.text("The catalog stops if it loses a member.");
  });
});
