import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { on, once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { inspect } from "node:util";
import { Webhook, WebhookVerificationError } from "standardwebhooks";
import { sourceOf } from "varve";
import { feedFixture, until } from "./setup.js";

const verify = (secret, { body, headers }, options) => new Webhook(secret).verify(body, headers, options);

/** Creates a feed and a receiver. `answer` waits for the next call, and returns it. */
async function pushFixture(t, options) {
  const f = feedFixture(options);
  await f.stream.createFeed(f.pattern);
  const receiver = createServer().listen(0, "127.0.0.1");
  t.after(() => f.stream.delete().finally(() => receiver.close().closeAllConnections()));
  await once(receiver, "listening");
  const calls = on(receiver, "request");
  const answer = async (status = 204) => {
    const [request, response] = (await calls.next()).value;
    request.body = await buffer(request);
    response.writeHead(status).end();
    return request;
  };
  return { ...f, answer, url: `http://127.0.0.1:${receiver.address().port}/` };
}

test("a retry has the same id", async (t) => {
  const { source, queue, url, answer } = await pushFixture(t);
  const secret = await queue.configurePush({ url, ordered: true });
  const key = Uint8Array.of(255, ...Buffer.from(" a+b&c=%"));
  const [{ incarnation, lineage }] = await source.appendMany([{ value: { text: "é" }, key }, { value: [2] }]);
  const [first, retry, other] = [await answer(500), await answer(), await answer()];
  assert.deepEqual([first, retry, other].map((call) => verify(secret, call)), [{ text: "é" }, { text: "é" }, [2]]);
  assert.equal(retry.headers["webhook-id"], first.headers["webhook-id"]);
  assert.notEqual(other.headers["webhook-id"], first.headers["webhook-id"]);
  const capitalized = { "Varve-Key": retry.headers["varve-key"], "Varve-Headers": retry.headers["varve-headers"] };
  for (const request of [retry, { headers: capitalized }, new globalThis.Request(url, { headers: retry.headers })]) {
    assert.deepEqual(sourceOf(request), { stream: source.name, shard: 0, offset: 0n, incarnation, lineage, key, omitted: undefined });
  }
  await until(async () => (await queue.pushInfo()).lastSuccessTime);
  assert.match((await queue.pushInfo()).lastError, /500/);
});

test("both secrets sign during a rotation, also after lost responses", async (t) => {
  const toLose = new Set(["ConfigurePush", "RotatePushSecret"]);
  const fetch = async (url, request) => {
    const response = await globalThis.fetch(url, request);
    if (toLose.delete(url.split("/").at(-1))) throw new Error("the response was lost");
    return response;
  };
  const { source, queue, url, answer } = await pushFixture(t, { fetch });
  const secrets = [await queue.configurePush({ url }), await queue.rotatePushSecret()];
  assert.notEqual(...secrets);
  assert.equal(toLose.size, 0);
  assert.ok((await queue.pushInfo()).overlapEndTime instanceof Date);
  await source.append([1]);
  const during = await answer();
  for (const secret of secrets) assert.deepEqual(verify(secret, during), [1]);

  const newest = await queue.rotatePushSecret({ overlapMs: 0 });
  await source.append([2]);
  const after = await answer();
  assert.deepEqual(verify(newest, after), [2]);
  for (const secret of secrets) assert.throws(() => verify(secret, after), WebhookVerificationError);
});

test("bodies that are not JSON verify without parsing", async (t) => {
  const { source, queue, url, answer } = await pushFixture(t);
  const secret = await queue.configurePush({ url });
  for (const value of [Buffer.from("text"), Buffer.of(255, 0, 128)]) {
    await source.append(value);
    const call = await answer();
    assert.deepEqual(call.body, value);
    verify(secret, call, { jsonParse: false });
    assert.throws(() => verify(secret, call), SyntaxError);
  }
  await source.append(null);
  assert.equal(verify(secret, await answer()), undefined);
});

test("a push is changed and removed", async (t) => {
  const { queue, url, warnings } = await pushFixture(t);
  const [own, other] = ["A", "B"].map((letter) => `whsec_${letter.repeat(32)}`);
  assert.equal(await queue.configurePush({ url, callTimeoutMs: 5000, secret: own }), own);
  assert.equal(await queue.configurePush({ concurrency: 3 }), undefined);
  assert.deepEqual(JSON.parse(JSON.stringify(await queue.pushInfo())), {
    url, concurrency: 3, callTimeoutMs: 5000, pausedByRestore: false, lastError: "", headerNames: [], warnings: [],
  });
  await assert.rejects(queue.configurePush({ secret: other }), /rotatePushSecret/);
  assert.equal(await queue.rotatePushSecret({ secret: other }), other);
  assert.equal(await queue.configurePush({ secret: other }), other);
  await assert.rejects(queue.rotatePushSecret({ secret: "" }), /empty/);
  await assert.rejects(queue.rotatePushSecret(own), /needs an object/);
  await assert.rejects(queue.configurePush(url), /needs an object/);
  await queue.removePush();
  await assert.rejects(queue.pushInfo(), { code: "not_found" });
  assert.deepEqual(warnings, []);
});

test("a push has a filter, headers and a content type", async (t) => {
  const { source, queue, url, answer, warnings } = await pushFixture(t);
  await queue.configurePush({ url, filter: "role=user", headers: { Authorization: "Bearer hidden" }, contentType: "text/csv" });
  await queue.configurePush({ concurrency: 1 });
  const info = await queue.pushInfo();
  assert.deepEqual([info.headerNames, info.contentType], [["Authorization"], "text/csv"]);
  assert.doesNotMatch(inspect(info), /hidden/);
  for (const role of ["bot", "user"]) await source.append(role, { headers: { role } });
  const { body, headers } = await answer();
  assert.deepEqual([String(body), headers.authorization, headers["content-type"]], ["user", "Bearer hidden", "text/csv"]);

  await queue.configurePush({ headers: { "X-Key": "other" } });
  assert.deepEqual((await queue.pushInfo()).headerNames, ["X-Key"]);
  await queue.configurePush({ filter: "", headers: {}, contentType: "" });
  const { headerNames, contentType } = await queue.pushInfo();
  assert.deepEqual([headerNames, contentType, (await queue.info()).filter, warnings], [[], undefined, undefined, []]);
});

test("no error shows the value of a header", async (t) => {
  const { queue, url } = await pushFixture(t);
  const badValues = ["hidden\n.", "hidden\ud800", ["hidden"], undefined].map((value) => ({ "X-Key": value }));
  for (const headers of [...badValues, { Host: "hidden" }, { "X-Key: hidden": "1" }, "X-Key: hidden", new globalThis.Headers({ "X-Key": "hidden" })]) {
    await assert.rejects(queue.configurePush({ url, headers }), (error) => /header/.test(error.message) && !inspect(error, { depth: null }).includes("hidden"));
  }
});

test("the server's warnings are reported", async (t) => {
  const { client, source, url, warnings } = await pushFixture(t);
  await source.create({ ttlMs: 3_600_000 });
  const queue = client.queue(source.name, "function");
  await queue.configure({ expireJobs: true });
  await queue.configurePush({ url });
  const [warning] = (await queue.pushInfo()).warnings;
  assert.match(warning, /expires/);
  assert.deepEqual(warnings, [`queue function of ${source.name}: ${warning}`]);
});
