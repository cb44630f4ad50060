import { create, toBinary } from "@bufbuild/protobuf";
import { ignoring, shareClass } from "./errors.js";
import { type Delivery, QueueService } from "./gen/varve/v1/queue_pb.js";
import { StoredRecord, tagOf, toDuration, toMs, toText } from "./records.js";
import { scope, sleep } from "./signals.js";
import { standBy } from "./standby.js";
import type { Transport } from "./transport.js";

/** A handler throws it to make its job a dead letter at once. */
export class Reject extends Error {}
shareClass(Reject, "Reject");

/** A handler throws it to choose when its job is attempted again. */
export class RetryAfter extends Error {
  constructor(readonly delayMs: number, reason?: string) {
    super(reason);
  }
}
shareClass(RetryAfter, "RetryAfter");

/** A record that a worker has leased. */
export interface Job extends StoredRecord {
  attempt: number;
  /** It aborts when the lease is lost or the job has timed out. The handler should then return. */
  signal: AbortSignal;
}

export type Handler = (job: Job) => unknown;
export type Names = { stream: string; group: string };

const methods = QueueService.method;
const aloneWaitMs = 60_000;
/** How long a handler keeps its slot after the job's timeout. */
const graceMs = 1000;
const frame = /\n {4}at .*/g;

function cut(text: string, maxBytes: number): string {
  const bytes = new Uint8Array(maxBytes);
  return toText(bytes.subarray(0, new TextEncoder().encodeInto(text, bytes).written));
}

/** Returns the message, and as much of an unexpected error's stack as fits into the 1,024 bytes of a reason. */
function reasonOf(error: unknown): string {
  const { message, stack } = error instanceof Error || tagOf(error) === "[object Error]" ? (error as Error) : { message: error, stack: "" };
  const frames = error instanceof Reject || error instanceof RetryAfter ? null : String(stack).match(frame);
  return cut(String(message).slice(0, 330) + (frames?.join("") ?? ""), 1024);
}

export function splitReason(text: string): { reason: string; stack?: string } {
  const at = text.search(frame);
  return at < 0 ? { reason: text } : { reason: text.slice(0, at), stack: text.slice(at + 1) };
}

/** One attempt at a job. */
export class Lease {
  private readonly names: Names & { receipts: string[] };
  readonly #id: string;

  constructor(private readonly transport: Transport, names: Names, private readonly delivery: Delivery) {
    this.names = { ...names, receipts: [delivery.receipt] };
    this.#id = JSON.stringify(this.names);
  }

  /** It first waits for the others, each of which would lose an attempt if this job crashed the process. */
  async run(handler: Handler, others: Promise<void>[]): Promise<void> {
    const { record, shard, attempt, jobTimeout } = this.delivery;
    const held = new AbortController();
    const holding = this.#hold(held.signal).catch(ignoring("aborted")).catch((error) => this.#warn("has lost its lease", error)).finally(() => held.abort());
    if (others.length > 0) await Promise.race([Promise.all(others), sleep(aloneWaitMs, held.signal)]);
    if (held.signal.aborted) return standBy(this.#id);

    const deadline = performance.now() + (toMs(jobTimeout) || Infinity);
    const { signal } = scope(toMs(jobTimeout) || Infinity, held.signal);
    const late = sleep(Infinity, signal).then(() => ({ error: new Error(`the job took more than ${toMs(jobTimeout)} ms`) }));
    const job = Object.assign(new StoredRecord(record!, shard, record!), { attempt, signal });
    const handled = new Promise((resolve) => resolve(handler(job))).then(() => undefined, (error: unknown) => ({ error }));
    const failure = await Promise.race([late, handled]);
    const lost = held.signal.aborted;
    held.abort();
    if (!lost) await this.#settle(failure).catch((error) => this.#warn("may be delivered again", error));
    await holding;
    standBy(this.#id);

    const ended = new AbortController();
    void handled.then(() => ended.abort());
    await sleep(deadline + graceMs - performance.now(), ended.signal);
    if (!ended.signal.aborted) this.#warn("still runs after its timeout, and no longer counts toward the concurrency", failure?.error);
  }

  #standBy(): void {
    if (!this.transport.mayBypassFetch) return;
    const [{ url, headers }, { input, parent, name }, { lease }] = [this.transport.lastRoute!, methods.extend, this.delivery];
    standBy(this.#id, { url: `${url}/${parent.typeName}/${name}`, headers, body: toBinary(input, create(input, { ...this.names, lease })), leaseMs: toMs(lease) });
  }

  /** Extends the lease until that fails. */
  async #hold(signal: AbortSignal): Promise<never> {
    const { lease } = this.delivery;
    for (let began = performance.now(); ;) {
      this.#standBy();
      await sleep(began + toMs(lease) / 3 - performance.now(), signal);
      // If the event loop was blocked, the standby thread may have extended the lease.
      const timeoutMs = Math.max(began + toMs(lease) - performance.now(), toMs(lease) / 3);
      began = performance.now();
      await this.transport.call(methods.extend, { ...this.names, lease }, "idempotent", { signal, timeoutMs, excuseBlocking: true });
    }
  }

  async #settle(failure?: { error: unknown }): Promise<unknown> {
    if (!failure) return this.transport.call(methods.ack, this.names, "idempotent", { excuseBlocking: true });
    const { error } = failure;
    const reason = reasonOf(error);
    if (error instanceof Reject) return this.transport.call(methods.reject, { ...this.names, reason }, "idempotent", { excuseBlocking: true });
    if (!(error instanceof RetryAfter)) this.#warn("has failed", error);
    const delayMs = error instanceof RetryAfter ? error.delayMs : Math.min(60_000, 125 * 2 ** this.delivery.attempt);
    return this.transport.call(methods.nack, { ...this.names, reason, delay: toDuration(delayMs) }, "idempotent", { excuseBlocking: true });
  }

  #warn(what: string, error: unknown): void {
    this.transport.warn(`the job at offset ${this.delivery.record?.offset} of shard ${this.delivery.shard} ${what}`, error);
  }
}
