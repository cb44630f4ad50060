// Runs one task of BenchmarkInterfaces, and prints the number of records and the seconds that they took.

import { connect } from "varve";

const [feature, server, name, group, , value] = process.argv.slice(2);
const [count, , callers, handlers, limit] = process.argv.slice(6).map(Number);
const began = performance.now();
const seconds = () => (performance.now() - began) / 1000;
const client = connect(server);
const stream = client.stream(name);
const table = client.table(name);

async function countUpTo(items) {
  let seen = 0;
  for await (const item of items) {
    if (item && ++seen === count) break;
  }
  return seen;
}

async function callConcurrently(call) {
  let next = 0;
  const caller = async () => {
    while (next < count && seconds() < limit) {
      if (!(await call(String(next++)))) throw new Error("a key is missing");
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return next;
}

const tasks = {
  async append() {
    const producer = stream.producer();
    for (let i = 0; i < count; i++) await producer.send(value);
    await producer.flush();
    return count;
  },
  async queue() {
    const stop = new AbortController();
    let handled = 0;
    const handle = () => {
      if (++handled === count || seconds() > limit) stop.abort();
    };
    await client.queue(name, group).work(handle, { concurrency: handlers, signal: stop.signal });
    return handled;
  },
  read: () => countUpTo(stream.read()),
  follow: () => countUpTo(stream.read({ follow: true })),
  backwards: async () => (await stream.readBackwards({ limit: count })).length,
  group: () => countUpTo(client.group(name, group)),
  put: () => callConcurrently((key) => table.put(key, value)),
  get: () => callConcurrently((key) => table.get(key)),
  list: () => countUpTo(table.entries()),
  watch: () => countUpTo(table.watch()),
};

console.log(await tasks[feature](), seconds());
