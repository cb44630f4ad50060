// Follows a job of sdk/example/jobs in Chromium, across a reload, an expired token and a killed broker.

import assert from "node:assert/strict";
import { launch } from "../browser.mjs";
import { brokers, call, eventually, waitLimit } from "../cluster.mjs";

const [url, worker] = [process.argv[2], Number(process.argv[3])];
const words = Array.from({ length: 60 }, (_, i) => `word-${i}`);
const browser = await launch();
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(waitLimit);
  let [asked, refusals] = ["", 0];
  page.on("request", (request) => request.url().endsWith("/Fetch") && (asked = request.url()));
  page.on("response", (response) => response.status() === 401 && refusals++);
  await page.goto(url);
  await page.getByLabel("Text").fill(words.join(" "));
  await page.getByRole("button").click();
  await page.getByText("WORD-2 ").waitFor();
  process.kill(worker, "SIGSTOP"); // The job must not end before the faults.

  await page.reload();
  await page.getByText("Running").waitFor();
  await eventually(() => assert.ok(refusals > 0, "a token has expired"));
  const { token } = await (await fetch(`${url}/jobs/${new URL(page.url()).search.slice(1)}`)).json();
  await assert.rejects(call("WholeStreamService/Fetch", { stream: "jobs/pending" }, { token }));
  process.kill(brokers.find((broker) => asked.startsWith(`${broker.url}/`)).pid, "SIGKILL");
  process.kill(worker, "SIGCONT");

  await page.getByText("Done").waitFor();
  assert.equal(await page.locator("#output").textContent(), `${words.join(" ").toUpperCase()} `);
} finally {
  await browser.close();
}
