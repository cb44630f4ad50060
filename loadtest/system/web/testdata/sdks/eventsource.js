// Runs the EventSource example of the manual, whose path is the argument, in Chromium on a stream that the SDK made.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import { connect } from "varve";
import { launch } from "../browser.mjs";
import { brokers, eventually } from "../cluster.mjs";

const [{ url }] = brokers;
const example = /```js\n([^`]*new EventSource[^`]*)```/.exec(readFileSync(process.argv[2], "utf8"))[1].replace("http://localhost:4400", url);
const html = `<script>window.values = []; console.log = (array) => values.push(...array); ${example}</script>`;
const site = http.createServer((_, response) => response.setHeader("Content-Type", "text/html").end(html));
await once(site.listen(0, "127.0.0.1").unref(), "listening");

const client = connect(url);
const values = [{ text: "hello" }, "two\r\nlines, ключ", [1, 2], "", null, "long ".repeat(100)];
const append = (options) => client.stream("chat/room-1").appendMany(values.map((value) => ({ value })), options);
await append();
const browser = await launch();
try {
  const page = await browser.newPage();
  const shows = (want) => eventually(async () => assert.deepEqual(await page.evaluate(() => window.values), want));
  await page.goto(`http://127.0.0.1:${site.address().port}`);
  await shows(values);
  await append({ compression: "zstd" });
  await shows([...values, ...values]);
} finally {
  await browser.close();
}

await client.stream("chat/typed").create({ contentType: "application/json" });
for (const [path, type] of [["room-1", "octet-stream"], ["room-1?format=json", "json"], ["typed", "json"]]) {
  assert.equal((await fetch(`${url}/v1/stream/chat/${path}`)).headers.get("Content-Type"), `application/${type}`);
}
