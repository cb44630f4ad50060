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

/** A handler throws it to get its job again after up to 7 days, without losing an attempt. */
export class Postpone extends Error {
  constructor(readonly delayMs: number) {
    super(`postponed by ${delayMs} ms`);
    if (!(delayMs >= 0 && delayMs <= 7 * 86_400_000)) throw new RangeError(`the delay is ${delayMs} ms: a job can be postponed by 0 ms to 7 days`);
  }
}
shareClass(Postpone, "Postpone");

/** A record that a worker has leased. */
export interface Job extends StoredRecord {
  /** It is the same whenever this queue delivers the record. */
  id?: string;
  attempt: number;
  /** It aborts when the lease is lost or the job has timed out. The handler should then return. */
  signal: AbortSignal;
}

export type Handler = (job: Job) => unknown;
export type Names = { stream: string; group: string };

const kindOf = (value: unknown) => Object.prototype.toString.call(value).slice("[object ".length, -1);

/** Refuses a function whose body does not run when it is called. */
export function checkHandler(handler: Handler): void {
  if (["GeneratorFunction", "AsyncGeneratorFunction"].includes(kindOf(handler))) {
    throw new TypeError("the handler is a generator function, so it would never run: remove its * and its yield");
  }
}

/** Fails a job whose handler has returned its work instead of doing it. */
function checkResult(result: unknown): void {
  if (["Generator", "AsyncGenerator"].includes(kindOf(result))) {
    throw new TypeError("the handler returned a generator, which has not run: iterate over it in the handler");
  }
}

const methods = QueueService.method;
const aloneWaitMs = 60_000;
/** How long a handler keeps its slot after the job's timeout. */
const graceMs = 1000;
/** A result is sent again for one lease, up to this long, even if the client's timeout is shorter. */
const maxSettleMs = 300_000;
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

function settleOptions(transport: Transport, { lease }: Delivery) {
  return { timeoutMs: Math.max(transport.timeoutMs, Math.min(toMs(lease), maxSettleMs)), leaseMs: toMs(lease), excuseBlocking: true };
}

/** Returns jobs to their queue at the cost of no attempt. If this fails, the leases expire. */
export async function release(transport: Transport, names: Names, deliveries: Delivery[]): Promise<void> {
  const request = { ...names, receipts: deliveries.map((d) => d.receipt), release: true };
  await transport.call(methods.nack, request, "idempotent", settleOptions(transport, deliveries[0])).catch(() => {});
}

/** One attempt at a job. */
export class Lease {
  private readonly names: Names & { receipts: string[] };
  readonly #id: string;

  constructor(private readonly transport: Transport, private readonly queue: Names, private readonly delivery: Delivery, private readonly worker: string) {
    this.names = { ...queue, receipts: [delivery.receipt] };
    this.#id = JSON.stringify(this.names);
  }

  /**
   * It first waits for the others, each of which would lose an attempt if this job crashed the process.
   * `onReturn` learns whether the handler has succeeded, before the server does.
   */
  async run(handler: Handler, others: Promise<void>[], received: number, onReturn: (succeeded: boolean) => void): Promise<void> {
    const { id, record, shard, attempt, jobTimeout } = this.delivery;
    const held = new AbortController();
    const holding = this.#hold(received, held.signal).catch(ignoring("aborted")).catch((error) => this.#warn("has lost its lease", error)).finally(() => held.abort());
    if (others.length > 0) await Promise.race([Promise.all(others), sleep(aloneWaitMs, held.signal)]);
    if (held.signal.aborted) {
      standBy(this.#id);
      return release(this.transport, this.names, [this.delivery]);
    }

    const deadline = performance.now() + (toMs(jobTimeout) || Infinity);
    const { signal } = scope(toMs(jobTimeout) || Infinity, held.signal);
    const late = sleep(Infinity, signal).then(() => ({ error: new Error(`the job took more than ${toMs(jobTimeout)} ms`) }));
    const job = Object.assign(new StoredRecord(record!, shard, record!), { attempt, signal }, id ? { id } : {});
    const handled = new Promise((resolve) => resolve(handler(job))).then(checkResult).then(() => undefined, (error: unknown) => ({ error }));
    const failure = await Promise.race([late, handled]);
    const lost = held.signal.aborted;
    held.abort();
    onReturn(!failure && !lost);
    if (!lost) await this.#settle(failure).catch((error) => this.#warn("may be delivered again", error));
    await holding;
    standBy(this.#id);

    const ended = new AbortController();
    void handled.then(() => ended.abort());
    await sleep(deadline + graceMs - performance.now(), ended.signal);
    if (!ended.signal.aborted) this.#warn("still runs after its timeout, and no longer counts toward the concurrency", failure?.error);
    else if (lost) await release(this.transport, this.names, [this.delivery]); // After an outage, a new leader may still hold the job for this worker.
  }

  #standBy(): void {
    if (!this.transport.mayBypassFetch) return;
    const [{ url, headers }, { input, parent, name }, { lease }] = [this.transport.lastRoute!, methods.extend, this.delivery];
    const body = toBinary(input, create(input, { ...this.names, lease, worker: this.worker }));
    standBy(this.#id, { url: `${url}/${parent.typeName}/${name}`, headers, body, leaseMs: toMs(lease) });
  }

  /** Extends the lease until that fails or the signal aborts. */
  async #hold(received: number, signal: AbortSignal): Promise<void> {
    const { lease } = this.delivery;
    for (let began = received; ;) {
      this.#standBy();
      await sleep(began + toMs(lease) / 3 - performance.now(), signal);
      if (signal.aborted) return;
      // If the event loop was blocked, the standby thread may have extended the lease.
      const timeoutMs = Math.max(began + toMs(lease) - performance.now(), toMs(lease) / 3);
      began = performance.now();
      const options = { signal, timeoutMs, leaseMs: toMs(lease), excuseBlocking: true };
      await this.transport.call(methods.extend, { ...this.names, lease, worker: this.worker }, "idempotent", options);
    }
  }

  async #settle(failure?: { error: unknown }): Promise<unknown> {
    const options = settleOptions(this.transport, this.delivery);
    if (!failure) return (await this.#attemptAck()) || this.transport.call(methods.ack, this.names, "idempotent", options);
    const { error } = failure;
    if (error instanceof Postpone) {
      return this.transport.call(methods.nack, { ...this.names, delay: toDuration(error.delayMs), postpone: true }, "idempotent", options);
    }
    const reason = reasonOf(error);
    if (error instanceof Reject) return this.transport.call(methods.reject, { ...this.names, reason }, "idempotent", options);
    const chosen = error instanceof RetryAfter;
    if (!chosen) this.#warn("has failed", error);
    const delayMs = chosen ? error.delayMs : Math.min(60_000, 125 * 2 ** this.delivery.attempt);
    return this.transport.call(methods.nack, { ...this.names, reason, delay: toDuration(delayMs), useBackoff: !chosen }, "idempotent", options);
  }

  /** Sends the receipt once, together with others, and returns whether it was accepted. */
  #attemptAck(): Promise<boolean> {
    const { queue, transport, delivery } = this;
    const options = { ...settleOptions(transport, delivery), retry: false };
    const send = async (receipts: string[]) => {
      const response = await transport.call(methods.ack, { ...queue, receipts }, "idempotent", options);
      const refused = new Set(response.refused.map(({ index }) => index));
      return receipts.map((_, index) => !refused.has(index));
    };
    const name = JSON.stringify(["acks", queue.stream, queue.group, options.leaseMs]);
    return transport.batches.join({ name, send, failure: () => false }, delivery.receipt, delivery.receipt.length);
  }

  #warn(what: string, error: unknown): void {
    this.transport.warn(`the job at offset ${this.delivery.record?.offset} of shard ${this.delivery.shard} ${what}`, error);
  }
}
