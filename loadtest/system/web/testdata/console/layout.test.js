// Opens every page with the longest names and values, in both themes and at two widths.
// If CONSOLE_SCREENSHOTS names a directory, each combination is saved there as a picture.

import assert from "node:assert/strict";
import { eventually } from "../cluster.mjs";
import { api, append, binary, createQueue, createStream, createTable, hostile, joinGroup, longName, receive } from "./data.js";
import { suite } from "./driver.js";

/** Runs in the page. It returns the background's luminance, and the least contrast of any text. */
function measureColors() {
  const pixel = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const luminance = (layers) => {
    for (const color of layers) {
      pixel.fillStyle = color;
      pixel.fillRect(0, 0, 1, 1);
    }
    const [r, g, b] = [...pixel.getImageData(0, 0, 1, 1).data].map((c) => (c <= 10 ? c / 3294 : ((c / 255 + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = (e) => (e ? [...behind(e.parentElement), getComputedStyle(e).backgroundColor] : []);
  let worst = { ratio: Infinity };
  for (const e of document.querySelectorAll("body *")) {
    if (!e.checkVisibility() || ![...e.childNodes].some((n) => n instanceof Text && n.data.trim())) continue;
    const [a, b] = [luminance(behind(e)), luminance([getComputedStyle(e).color])];
    const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (ratio < worst.ratio) worst = { ratio, element: e.outerHTML.slice(0, 200) };
  }
  return { background: luminance(behind(document.body)), worst };
}

async function inspect({ page }, name) {
  await eventually(async () => assert.equal(await page.locator(".loading").count(), 0, "parts that are loading"));
  for (const [width, colorScheme] of [[390, "dark"], [1280, "dark"], [390, "light"], [1280, "light"]]) {
    const where = `${name}-${width}-${colorScheme}`;
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    await eventually(async () => { // Charts follow a new size in the next frame.
      const overflow = await page.locator("html, dialog").evaluateAll((all) => Math.max(...all.map((e) => e.scrollWidth - e.clientWidth)));
      assert.equal(overflow, 0, `${where}: pixels of horizontal overflow`);
      const { background, worst } = await page.evaluate(measureColors);
      assert.equal(background < 0.5, colorScheme === "dark", `${where}: the background has the luminance ${background}`);
      assert.ok(worst.ratio >= 4.5, `${where}: the contrast of ${worst.element} is ${worst.ratio}, want at least 4.5`);
    });
    if (process.env.CONSOLE_SCREENSHOTS) await page.screenshot({ path: `${process.env.CONSOLE_SCREENSHOTS}/${where}.png`, fullPage: true, caret: "initial" });
  }
}

suite("layout", async (scenario) => {
  const [stream, table, group] = [`layout/${longName}`, `layout/t${longName.slice(1)}`, `layout/${longName}`];
  const queue = { stream, group: `q${longName.slice(1)}` };
  const values = [hostile.long, hostile.markup, binary, '{"order": 7, "items": ["tea", "milk"], "paid": true, "note": null}'];
  const key = hostile.long.slice(0, 4096);
  await createStream(stream, { shards: 2 });
  await append(stream, values.map((value) => [key, value, { [key]: hostile.bidi }]));
  await createQueue(queue, values.length, hostile.long.slice(0, 1024));
  const stuck = { stream, group: "stuck" };
  await api("QueueService/ConfigureQueue", { ...stuck, settings: { ordered: true } });
  await api("QueueService/Nack", { ...stuck, receipts: [(await receive(stuck, 1))[0].receipt], delay: "3600s", reason: hostile.long.slice(0, 1024) });
  await joinGroup(group, stream, { member: "W".repeat(64), client: "W".repeat(128), offset: 1 });
  await createTable(table, values.map((value, i) => [i === 0 ? key : `key-${i}`, value]));
  await api("TokenService/CreateToken", { name: "w".repeat(32), scopes: [`read,append:${stream}`, "consume:layout"], ttl: "864000s" });
  await api("ClusterService/CreateSnapshot");

  // Each entry has a name, a location, a table that the page shows, and buttons that open more.
  const pages = [
    ["overview", "overview", {}, "Bucket cost"],
    ["streams", "streams", {}, "Streams", "Create stream"],
    ["namespaces", "streams", { view: "namespaces" }, "Namespaces"],
    ["records", "streams", { stream }, "Records", "Record 0 of shard 0"],
    ["shards", "streams", { stream, view: "shards" }, "Shards", "Delete stream"],
    ["settings", "streams", { stream, view: "settings" }, "Settings"],
    ["groups", "groups", {}, "Groups"],
    ["group", "groups", { group }, "Positions"],
    ["queues", "queues", {}, "Queues"],
    ["queue", "queues", queue, "Dead letters", /^View letter/],
    ["jobs", "queues", stuck, "Unfinished jobs", "Set up push"],
    ["tables", "tables", {}, "Tables"],
    ["table", "tables", { stream: table }, "Keys", /^Edit W/],
    ["brokers", "brokers", { stream }, "Replicas"],
    ["snapshots", "snapshots", {}, "Snapshots", /^Details of/],
    ["tokens", "tokens", {}, "Tokens", "Create token"],
  ];
  await scenario("every page fits the screen and is legible", async (ui) => {
    for (const [name, section, params, shown, opener] of pages) {
      await ui.open(section, params);
      await ui.role("table", shown).waitFor();
      await inspect(ui, name);
      if (!opener) continue;
      await ui.click(opener);
      await ui.page.locator("dialog[open], [aria-expanded=true]").waitFor();
      await inspect(ui, `${name}-opened`);
    }
  });

  await scenario("the sign-in form fits, and a chosen theme outlasts a reload", async (ui) => {
    ui.expectFailure(401, "");
    await ui.open("streams");
    await ui.heading("Sign in");
    await inspect(ui, "sign-in");
    await ui.click("Dark theme");
    await ui.page.reload();
    await ui.heading("Sign in");
    assert.ok((await ui.page.evaluate(measureColors)).background < 0.5, "the background is dark");
  }, { token: "" });
});
