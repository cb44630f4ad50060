// The browser of the tutorial's reader. Each line of input is an action and its argument, and gets one line in reply.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { launch } from "../browser.mjs";
import { eventually, waitLimit } from "../cluster.mjs";

const browser = await launch();
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(waitLimit);
  page.on("pageerror", assert.ifError);
  page.on("dialog", (dialog) => assert.fail(dialog.message()));
  const input = page.getByRole("textbox");
  const actions = {
    open: (url) => page.goto(url),
    async send(word) {
      await input.fill(word);
      await input.press("Enter");
      await eventually(async () => assert.equal(await input.inputValue(), ""));
    },
    shows: (text) => eventually(async () => assert.equal(await page.locator("ul").innerText(), text.trim())),
  };
  for await (const line of createInterface({ input: process.stdin })) {
    const [action, argument] = JSON.parse(line);
    await actions[action](argument);
    console.log("ok");
  }
} finally {
  await browser.close();
}
