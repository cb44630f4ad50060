// Runs the steps of sdk_scenarios_test.go with the TypeScript SDK. sdk_driver_test.go describes the protocol.

import { existsSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, Postpone, Reject, RetryAfter, VarveError } from "varve";

const client = connect(process.env.VARVE_SERVER, { token: () => readFileSync(process.env.VARVE_TOKEN_FILE, "utf8"), timeoutMs: 120_000 });
const say = (...parts) => void process.stdout.write(`${parts.join(" ")}\n`);
const stop = new AbortController();
process.on("SIGTERM", () => stop.abort());

async function work(job) {
  say("started", job.text(), job.attempt);
  if (job.text() === "reject") throw new Reject("rejected");
  const [verb, file] = job.text().split(/ (.*)/);
  if (verb === "postpone" && !existsSync(file)) throw new Postpone(100);
  if (verb === "retry" && job.attempt === 1) throw new RetryAfter(1);
  if ((verb === "fail" && job.attempt === 1) || (verb === "need" && !existsSync(file))) throw new Error("failed");
  for (; job.text().startsWith("/") && !existsSync(job.text()); await sleep(50)) if (job.signal.aborted) return say("cancelled");
}

async function sayAll(items, format) {
  const all = [];
  for await (const item of items) all.push(format(item));
  say(...all);
}

function steps({ name, value = "", key, number = 0, expected, fence, cursor, follow, timeout, compression, settings = {} }) {
  const [stream, table, queue] = [client.stream(name), client.table(name), client.queue(name, "workers")];
  return {
    create: () => stream.create({ shards: number }),
    delete: () => stream.delete(),
    grow: () => stream.grow(number),
    close: () => stream.closeStream(),
    list: () => sayAll(client.streams(name.split("/")[0], { prefix: name.split("/")[1] }), (s) => `${s.name}:${s.shards}`),
    fence: () => stream.fence(fence),
    async append() {
      const expectedOffset = expected === undefined ? undefined : BigInt(expected);
      const at = await stream.append(value, { key, compression, expectedOffset, fenceToken: fence, delay: 1000 * number || undefined, timeoutMs: timeout && 1000 * timeout });
      say(at.shard, at.offset);
    },
    async produce() {
      const producer = stream.producer({ maxBuffered: 64 << 10, compression });
      let i = 0;
      for (; number ? i < number : !existsSync(value); i++) {
        await producer.send(String(i).padEnd(500), { key: `ключ-${i % 17}` });
        if (!number) await sleep(2);
      }
      await producer.flush();
      say(i);
    },
    async read() {
      const reader = stream.read({ cursor, follow });
      for await (const r of reader) {
        if (!(Math.abs(Date.now() - r.appendTime) < 3_600_000) || r.headers.length > 0) throw new Error(`wrong time or headers: ${r.appendTime} ${r.headers}`);
        say(r.shard, r.offset, Buffer.from(r.key ?? "-"), r.text().trim());
        if (--number === 0) break;
      }
      say(reader.cursor);
    },
    async consume() {
      for await (const r of client.group(name, key, { signal: stop.signal, sessionTimeoutMs: 1000 * number })) say(r.text().trim());
    },
    work: () => queue.work(work, { concurrency: 4, signal: stop.signal }),
    configure: () => queue.configure({ ordered: settings.ordered, retryDelayMs: 1000 * settings.retry_delay || undefined, rateLimit: settings.rate_limit }),
    enqueue: async () => say(JSON.stringify(await stream.append(value, { key, delay: 1000 * number || undefined }))),
    status: () => queue.status(JSON.parse(cursor)).then((job) => say(job.state, job.failures)),
    cancel: async () => say(await queue.cancel(JSON.parse(cursor))),
    async info() {
      const { ready, running, delayed, retrying, deadLetters: dead, oldestReadyAgeMs, probing } = await queue.info();
      const figures = { ready, running, delayed, retrying, dead, aged: oldestReadyAgeMs >= 0, probing };
      for (const [figure, count] of Object.entries(figures)) if (count) say(figure, Number(count));
    },
    dead: () => sayAll(queue.deadLetters(), (letter) => `${letter.text()}:${letter.reason}`),
    table: () => table.create({ shards: number }),
    add: async () => say(await table.add(key, BigInt(value))),
    put: async () => say(await table.put(key, value, { ifAbsent: !cursor, ifVersion: cursor })),
    get: async () => say((await table.get(key))?.text() ?? "absent"),
    async watch() {
      for await (const { entry } of table.watch()) {
        say(`${entry?.key ?? ""}=${entry?.text() ?? ""}`);
        if (--number === 0) break;
      }
    },
  };
}

const names = { fence_token: "fenced", key_exists: "condition_failed", version_mismatch: "condition_failed" };
for await (const line of createInterface({ input: process.stdin })) {
  const step = JSON.parse(line);
  try {
    await steps(step)[step.op]();
    say("= ok");
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    console.error(error.message);
    say("=", names[error.code] ?? error.code, ...(error.mayHaveApplied ? ["maybe"] : []));
  }
}
