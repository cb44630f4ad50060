// A thread extends the leases of a Node.js process while handlers block its event loop one after another.

import type { Worker } from "node:worker_threads";

/** An Extend request that is ready to be sent. */
export interface Extension {
  url: string;
  headers: Record<string, string>;
  body: Uint8Array;
  leaseMs: number;
}

// The main thread repeats its message after a third of the lease, so this one sends nothing unless that is late.
// It adds one lease for each other job, up to ten, so that a process in an endless loop still loses its jobs.
// The source is text, because bundlers and coverage tools rewrite functions.
const source = `
const timers = new Map();
require("node:worker_threads").parentPort.on("message", ({ id, url, headers, body, leaseMs }) => {
  clearInterval(timers.get(id));
  if (!url) return timers.delete(id);
  let sent = 0;
  timers.set(id, setInterval(() => {
    if (sent++ >= 2 * Math.min(timers.size - 1, 10)) return;
    require("node:" + url.split(":")[0]).request(url, { method: "POST", headers, signal: AbortSignal.timeout(Math.ceil(leaseMs)) }, (r) => r.resume())
      .on("error", () => {}).end(body);
  }, leaseMs / 2));
});`;

let thread: Worker | undefined;
let users = 0;

/** Starts the thread, which all workers share. The last call of a result ends it. */
export function useStandby(onError: (error: unknown) => void): () => Promise<void> {
  try {
    thread ??= new (process.getBuiltinModule("node:worker_threads").Worker)(source, { eval: true, execArgv: [], env: {} }).on("error", onError);
    thread.unref();
  } catch (error) {
    onError(error);
  }
  users++;
  return async () => {
    if (--users > 0) return;
    const ended = thread?.terminate();
    thread = undefined;
    await ended;
  };
}

/** Tells the thread that a lease was just received or extended, or without an extension, that it has ended. */
export function standBy(id: string, extension?: Extension): void {
  thread?.postMessage({ id, ...extension });
}
