import { hostile, shownBidi } from "./data.js";
import { suite } from "./driver.js";

suite("background", async (scenario) => {
  await scenario("the brokers report their jobs", async (ui) => {
    await ui.open("brokers");
    const card = ui.role("region", "Background jobs");
    await card.getByRole("table", { name: "Background jobs" }).or(card.getByText("No broker has reported a job.")).waitFor();
    await card.getByText("are unknown").first().waitFor({ state: "detached" });
  });

  await scenario("problems name their broker, and errors stay text", async (ui) => {
    const reportTime = "2001-02-03T04:30:00Z";
    const json = { brokers: [
      { broker: "b1", reportTime, jobs: [
        { name: "archive", successes: "40", lastSuccessTime: "2001-02-03T04:29:59Z" },
        { name: "purge", successes: "3", lastSuccessTime: "2001-02-03T04:29:00Z" },
        { name: "scrub", failures: "2", lastFailureTime: "2001-02-03T04:29:00Z", lastError: hostile.bidi, waiting: "90.5s", failing: true },
      ] },
      { broker: "b2", reportTime, jobs: [
        { name: "archive", successes: "2", lastSuccessTime: "2001-02-03T04:10:00Z", failures: "30", lastFailureTime: "2001-02-03T04:29:55Z",
          lastError: hostile.markup, running: "1", backlog: "12", waiting: "1140s", stalled: true, failing: true },
        { name: "purge" },
      ] },
      { broker: "b3", unknown: hostile.quotes },
    ] };
    await ui.page.route("**/varve.v1.BackgroundService/ListBackgroundJobs", (route) => route.fulfill({ json }));
    await ui.open("brokers");
    await ui.rows("Background jobs", ["Job", "State", "Oldest success", "Successes", "Failures", "Running", "Backlog", "Last failure"], [
      ["archive", "Stalled on b2", "20m ago", "42", "30", "1", "12", `5s ago on b2: ${hostile.markup}`],
      ["purge", "OK", "1m ago", "3", "0", "0", "0", "–"],
      ["scrub", "Failing on b1", "Never", "0", "2", "0", "0", `1m ago on b1: ${shownBidi}`],
    ]);
    await ui.rows("Jobs with a problem", ["Job", "Broker", "State", "Waiting", "Last failure", "Last error"], [
      ["scrub", "b1", "Failing", "1m 30s", "1m ago", shownBidi],
      ["archive", "b2", "Stalled", "19m", "5s ago", hostile.markup],
    ]);
    await ui.text(`The jobs of broker b3 are unknown: ${hostile.quotes}.`);
  });
});
