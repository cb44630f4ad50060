// The protocol's own client, against a cluster with TLS and tokens.

import assert from "node:assert/strict";
import { before, describe, it } from "node:test";
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client";
import { brokers, eventually } from "../cluster.mjs";
import { auth as headers, prepare, urlOf } from "./setup.js";

const create = (name, contentType) => DurableStream.create({ url: urlOf(name), contentType, headers });

describe("the JavaScript client", () => {
  before(prepare);

  it("stores each message of an idempotent producer once and in order", async () => {
    const handle = await create("orders", "application/json");
    const errors = [];
    const producer = new IdempotentProducer(handle, "checkout", { maxBatchBytes: 64, onError: (error) => errors.push(error) });
    const want = Array.from({ length: 200 }, (_, n) => ({ n }));
    for (const message of want) producer.append(JSON.stringify(message));
    await producer.flush();
    await producer.close();
    assert.deepEqual(errors, []);
    for (const broker of brokers) {
      const response = await stream({ url: urlOf("orders", broker), headers, live: false });
      assert.deepEqual(await response.json(), want);
    }
    assert.equal((await handle.head()).streamClosed, true);
    await assert.rejects(handle.append("1"), { status: 409 });
  });

  for (const live of ["sse", "long-poll"]) {
    for (const contentType of ["text/plain", "application/octet-stream"]) {
      it(`follows ${contentType} by ${live} until the stream is closed`, async () => {
        const name = `${live}-${contentType.split("/")[0]}`;
        const handle = await create(name, contentType);
        let want = "";
        const received = brokers.map(() => "");
        const reading = brokers.map(async (broker, i) => {
          const response = await stream({ url: urlOf(name, broker), headers, live });
          for await (const bytes of response.bodyStream()) received[i] += Buffer.from(bytes);
        });
        for (const part of ["one\n", " twö", "three"]) {
          await handle.append(part);
          want += part;
          await eventually(() => assert.deepEqual(received, brokers.map(() => want)));
        }
        await handle.close({ body: "last" });
        await Promise.all(reading);
        assert.deepEqual(received, brokers.map(() => `${want}last`));
      });
    }
  }

  it("reports a missing token, and an offset of a deleted stream", async () => {
    const handle = await create("replaced", "text/plain");
    await assert.rejects(stream({ url: handle.url, live: false }), { status: 401 });
    const { offset } = await handle.head();
    await handle.delete();
    await create("replaced", "text/plain");
    await assert.rejects(stream({ url: handle.url, headers, offset, live: false }), { status: 410 });
  });
});
