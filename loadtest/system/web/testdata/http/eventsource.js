// A bare EventSource in Chromium, on a page of another origin than the brokers'.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { after, before, describe, it } from "node:test";
import { launch } from "../browser.mjs";
import { brokers, call, eventually, waitLimit } from "../cluster.mjs";
import { prepare, send, urlOf } from "./setup.js";

const CLOSED = 2; // The readyState of an EventSource that has given up.

let browser, site;

/** Starts a server on loopback that does not keep the script running. */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return { url: `http://127.0.0.1:${server.address().port}` };
}

/** Starts a load balancer, which passes each connection to the broker that choose returns. */
function balance(choose) {
  return listen(
    net.createServer((client) => {
      const upstream = net.connect(new URL(choose().url).port, "127.0.0.1");
      client.pipe(upstream).pipe(client);
      for (const [socket, other] of [[client, upstream], [upstream, client]]) {
        socket.on("error", () => other.destroy());
      }
    }),
  );
}

/** Opens a page that follows a stream. It has no code to reconnect or to drop repeated records. */
async function follow(url) {
  const page = await browser.newPage();
  const statuses = [];
  const network = await page.context().newCDPSession(page);
  await page.goto(site.url);
  await network.send("Network.enable");
  network.on("Network.responseReceived", ({ type, response }) => type === "EventSource" && statuses.push(response.status));
  await page.evaluate((url) => {
    window.records = [];
    window.source = new EventSource(`${url}?offset=-1&live=sse`);
    window.source.addEventListener("data", (event) => window.records.push(...JSON.parse(event.data)));
  }, url);
  const records = () => page.evaluate(() => window.records);
  return {
    page,
    statuses,
    has: (want) => eventually(async () => assert.deepEqual(await records(), want)),
    stopsWith: (status) =>
      eventually(async () => {
        assert.equal(await page.evaluate(() => window.source.readyState), CLOSED);
        assert.equal(statuses.at(-1), status);
      }),
  };
}

describe("EventSource", () => {
  before(async () => {
    await prepare();
    site = await listen(http.createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<title>Reader</title>")));
    browser = await launch();
  });
  after(() => browser?.close());

  it("gets 410 and no new records after a delete and a new stream of the same name", async () => {
    await send([201], "PUT", urlOf("replaced"), { body: '"old"' });
    const reader = await follow(urlOf("replaced"));
    await reader.has(["old"]);
    let release; // The reconnection is held back until the new stream exists.
    const recreated = new Promise((resolve) => (release = resolve));
    await reader.page.route("**/v1/stream/**", (route) => recreated.then(() => route.continue()));
    await send([204], "DELETE", urlOf("replaced", brokers[1]));
    await send([201], "PUT", urlOf("replaced", brokers[2]), { body: '["new", "newer"]' });
    release();
    await reader.stopsWith(410);
    await reader.has(["old"]);
  });

  it("lets a page append and read the protocol's headers, and stops at the end of a closed stream", async () => {
    await send([201], "PUT", urlOf("closed"), { body: "1" });
    const reader = await follow(urlOf("closed"));
    await reader.has([1]);
    const closed = await reader.page.evaluate(async (url) => {
      const response = await fetch(url, { method: "POST", body: "2", headers: { "Content-Type": "application/json", "Stream-Closed": "true" } });
      return response.headers.get("Stream-Closed");
    }, urlOf("closed"));
    assert.equal(closed, "true");
    await reader.stopsWith(204);
    await reader.has([1, 2]);
  });

  it("gets every record once while the leader is killed", async () => {
    await send([201], "PUT", urlOf("failover"), { body: '"first"' });
    const leader = await eventually(async () => {
      const shard = await call("ClusterService/DescribeShard", { stream: "failover" });
      assert.equal(shard.members.length, brokers.length);
      assert.equal(shard.missing, undefined);
      return brokers.find((broker) => broker.name === shard.leader.broker);
    });
    const survivors = brokers.filter((broker) => broker !== leader);
    let target = leader;
    const onLeader = await follow(urlOf("failover", await balance(() => target)));
    const onSurvivor = await follow(urlOf("failover", survivors[0]));

    const want = ["first"];
    const append = async (count) => {
      for (let i = 0; i < count; i++) {
        const n = want.length - 1;
        const headers = { "Producer-Id": "writer", "Producer-Epoch": "0", "Producer-Seq": String(n) };
        await eventually(() => send([200, 204], "POST", urlOf("failover", survivors[n % 2]), { headers, body: String(n) }));
        want.push(n);
      }
    };
    await append(20);
    await onLeader.has(want);
    await onSurvivor.has(want);
    const appending = append(80);
    await onLeader.page.waitForFunction(() => window.records.length > 21, null, { polling: 1, timeout: waitLimit });
    target = survivors[1];
    process.kill(leader.pid, "SIGKILL");
    await appending;
    await append(20);
    await onLeader.has(want);
    await onSurvivor.has(want);
    assert.ok(onLeader.statuses.length > 1, "the reader on the leader did not reconnect");
  });
});
