// Helpers for the tests of applications, exported as "varve/testing". They need Node.js.

import { spawn } from "node:child_process";
import { timestampNow } from "@bufbuild/protobuf/wkt";
import { Batch, prepare } from "./batch.js";
import { type Client, connect } from "./client.js";
import type { Job } from "./lease.js";
import { type RecordInput, type Serializer, StoredRecord } from "./records.js";

export interface ServerOptions {
  /** The default is the environment variable VARVE_BINARY, or else "varve" on the PATH. */
  binary?: string;
  /** Further flags of `varve dev`. */
  args?: string[];
  /** The time for the start, 60 s by default. */
  timeoutMs?: number;
}

export interface TestServer {
  address: string;
  client: Client;
  /** Stops the server, which deletes its data. The exit of the process does that too. */
  stop: () => Promise<void>;
}

/** Starts a real server on a free port of the loopback interface. It creates a stream on the first append, and may push to loopback. */
export async function startServer({ binary = process.env.VARVE_BINARY || "varve", args = [], timeoutMs = 60_000 }: ServerOptions = {}): Promise<TestServer> {
  // Every flag is also a variable, which might name a real bucket.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("VARVE_")));
  const child = spawn(binary, ["dev", "--ephemeral", "--listen", "127.0.0.1:0", "--wal-budget", "64MiB", ...args], { env, stdio: ["ignore", "ignore", "pipe"] });
  const kill = () => void child.kill();
  process.on("exit", kill);
  const closed = new Promise<undefined>((resolve) => child.on("close", () => resolve(undefined))).finally(() => process.off("exit", kill));
  let log = "";
  child.on("error", (error) => (log += `${error.message}: put varve on the PATH, or set VARVE_BINARY`));
  const ready = new Promise<string>((resolve) => child.stderr.on("data", (chunk) => {
    log = log.slice(-4000) + String(chunk);
    const match = /is ready at ([^\s;]+);/.exec(log);
    if (match) resolve(match[1]);
  }));
  const timer = setTimeout(kill, timeoutMs);
  const address = await Promise.race([ready, closed]);
  clearTimeout(timer);
  if (!address) throw new Error(`${binary} did not start: ${log}`);
  const handles = [child, child.stderr as unknown as NodeJS.RefCounted];
  handles.forEach((handle) => handle.unref());
  const stop = () => {
    handles.forEach((handle) => handle.ref());
    kill();
    return closed;
  };
  return { address, client: connect(address), stop };
}

export type JobOptions = RecordInput & Partial<Pick<Job, "attempt" | "shard" | "offset" | "signal">> & { serializer?: Serializer };

/** Returns the job that a handler would get for a value, without a server. */
export function createJob(value: unknown, options: JobOptions = {}): Job {
  const { attempt = 1, shard = 0, offset, signal = new AbortController().signal, serializer } = options;
  const batch = new Batch();
  batch.add(prepare(value, options, serializer));
  const record = { ...batch.records()[0], offset, createTime: timestampNow(), appendTime: timestampNow() };
  return Object.assign(new StoredRecord(record, shard, record), { id: `msg_${shard}_${offset ?? 0}`, attempt, signal });
}
