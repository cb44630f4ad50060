import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { DeleteStreamsResponseSchema } from "../dist/gen/varve/v1/prefix_pb.js";
import { all, feedFixture, fixture, range } from "./setup.js";

const { Response } = globalThis;

/** Returns a client whose calls get the given pages, and are refused after the last. */
function answering(pages) {
  const fetch = async () => {
    if (pages.length === 0) return new Response("revoked", { status: 403 });
    const body = toBinary(DeleteStreamsResponseSchema, create(DeleteStreamsResponseSchema, pages.shift()));
    return new Response(body, { headers: { "content-type": "application/proto" } });
  };
  return fixture({ fetch }).client;
}

test("all pages are deleted", async () => {
  const { client, stream } = fixture();
  const prefix = `${stream.name}/`;
  const names = range(105).map((i) => prefix + String(i).padStart(3, "0"));
  for (const name of [stream.name, ...names]) await client.stream(name).create();
  await client.stream(names[0]).append(1);
  await assert.rejects(client.deleteStreams(prefix, { dry_run: true }), /unknown option "dry_run"/);
  await assert.rejects(client.deleteStreams(prefix, true), /needs an object/);
  const planned = await client.deleteStreams(prefix, { dryRun: true });
  assert.deepEqual(JSON.parse(JSON.stringify(planned)).streams.map((s) => s.name), names);
  assert.deepEqual(await client.deleteStreams(prefix), planned);
  assert.deepEqual((await all(client.streams("default", { prefix: stream.name.replace("default/", "") }))).map((s) => s.name), [stream.name]);
  assert.equal((await client.stream(names[0]).append(2)).offset, 0n);
  for (const bad of [undefined, "", "default/", "users"]) await assert.rejects(client.deleteStreams(bad), /needs a namespace/);
});

test("a purge says where copies remain", async () => {
  const { client, stream, pattern } = feedFixture();
  await stream.createFeed(pattern, { retentionAgeMs: 3_600_000 });
  const [a, b] = ["a", "b"].map((name) => client.stream(`${stream.name}/${name}`));
  const positions = [await a.append(1), await b.append(1)];
  await a.delete();
  const { streams, copiesGoneTime, ...rest } = await client.deleteStreams(`${stream.name}/`, { purge: true });
  assert.deepEqual(streams, [
    { name: a.name, incarnation: positions[0].incarnation, deletedBefore: true },
    { name: b.name, incarnation: positions[1].incarnation, deletedBefore: false },
  ]);
  assert.deepEqual(rest, { feeds: [stream.name], safe: true, oldVersionsKept: false, deadLettersPending: false });
  assert.ok(copiesGoneTime > Date.now() + 55 * 60_000);
});

test("pages are merged", async () => {
  const early = { feeds: ["b"], copiesGoneTime: { seconds: 1n }, safe: true, oldVersionsKept: true };
  const late = { feeds: ["a", "b"], copiesGoneTime: { seconds: 2n }, deadLettersPending: true, nextPageToken: "more" };
  assert.deepEqual(await answering([late, { safe: true, nextPageToken: "more" }, early]).deleteStreams("app/x"), {
    streams: [], feeds: ["a", "b"], safe: false, oldVersionsKept: true, copiesGoneTime: new Date(2000), deadLettersPending: true,
  });
  assert.equal((await answering([late, { feeds: ["c"], nextPageToken: "more" }, early]).deleteStreams("app/x")).copiesGoneTime, undefined);
});

test("a failure after the first page may have applied", async () => {
  await assert.rejects(answering([]).deleteStreams("app/x"), { mayHaveApplied: false });
  await assert.rejects(answering([{ nextPageToken: "more" }]).deleteStreams("app/x"), { mayHaveApplied: true });
  await assert.rejects(answering([{ nextPageToken: "more" }]).deleteStreams("app/x", { dryRun: true }), { mayHaveApplied: false });
});
