import { ignoring } from "./errors.js";
import { type Delivery, QueueService } from "./gen/varve/v1/queue_pb.js";
import { StoredRecord, toDuration, toMs } from "./records.js";
import { scope, sleep } from "./signals.js";
import type { CallOptions, Transport } from "./transport.js";

/** A handler throws it to make its job a dead letter at once. */
export class Reject extends Error {}

/** A handler throws it to choose when its job is attempted again. */
export class RetryAfter extends Error {
  constructor(readonly delayMs: number, reason?: string) {
    super(reason);
  }
}

/** A record that a worker has leased. */
export interface Job extends StoredRecord {
  attempt: number;
  /** It aborts when the lease is lost or the job has timed out. The handler should then return. */
  signal: AbortSignal;
}

/** A job that was rejected or has no attempts left. */
export interface DeadLetter extends StoredRecord {
  id: bigint;
  attempts: number;
  reason: string;
}

export interface QueueSettings {
  leaseMs?: number;
  maxAttempts?: number;
  maxUnfinished?: number;
  jobTimeoutMs?: number;
  ordered?: boolean;
  paused?: boolean;
}

type Handler = (job: Job) => unknown;
type Names = { stream: string; group: string };

const methods = QueueService.method;
const receiveWaitMs = 2000; // A shutdown waits for the last Receive, because aborting it could cost its jobs an attempt.
const aloneWaitMs = 60_000;
const selection = (ids: bigint[] | "all") => (ids === "all" ? { all: true } : { ids });

/** Hands the records of a stream to workers, each at least once. Append to the stream to add a job. */
export class Queue {
  constructor(private readonly transport: Transport, private readonly names: Names) {}

  /**
   * Runs a handler for each job, and extends its lease meanwhile. A job is done when its handler returns, and is
   * retried with a growing delay if it throws. After the signal aborts, the running jobs finish, and then this returns.
   */
  async work(handler: Handler, { concurrency = 1, signal }: { concurrency?: number; signal?: AbortSignal } = {}): Promise<void> {
    if (!(concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
    const running = new Set<Promise<void>>();
    let incarnation: bigint | undefined;
    let wake = () => {};
    try {
      while (!signal?.aborted) {
        const request = { ...this.names, incarnation, maxRecords: Math.min(concurrency - running.size, 1000), wait: toDuration(receiveWaitMs) };
        const response = await this.transport.call(methods.receive, request, "reads", { waitMs: receiveWaitMs })
          .catch(incarnation ? ignoring("deadline_exceeded") : ignoring());
        incarnation ??= response?.incarnation;
        for (const delivery of response?.deliveries ?? []) {
          const lease = new Lease(this.transport, { ...this.names, receipts: [delivery.receipt] }, delivery);
          const task: Promise<void> = (signal?.aborted ? lease.release() : lease.run(handler, delivery.alone ? [...running] : [])).finally(() => {
            running.delete(task);
            wake();
          });
          running.add(task);
          if (delivery.alone) await task;
        }
        if (running.size >= concurrency) await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      await Promise.all(running);
    }
  }

  /** Creates the queue, or changes the given settings for all its workers. */
  async configure(given: QueueSettings, options?: CallOptions): Promise<void> {
    const settings = { ...given, lease: toDuration(given.leaseMs), jobTimeout: toDuration(given.jobTimeoutMs) };
    await this.transport.call(methods.configureQueue, { ...this.names, settings }, "idempotent", options);
  }

  /** Counts the jobs. The backlog includes the leased and the delayed ones. */
  async info(options?: CallOptions): Promise<Record<"backlog" | "leased" | "delayed" | "deadLetters", bigint>> {
    const { shards, redriven, deadLetters } = await this.transport.call(methods.describeQueue, this.names, "reads", options);
    const sum = (field: "backlog" | "leased" | "delayed") => shards.reduce((total, s) => total + s[field], redriven?.[field] ?? 0n);
    return { backlog: sum("backlog"), leased: sum("leased"), delayed: sum("delayed"), deadLetters };
  }

  async *deadLetters(options?: CallOptions): AsyncGenerator<DeadLetter> {
    const request: Names & { fromId?: bigint; incarnation?: bigint } = { ...this.names };
    do {
      const page = await this.transport.call(methods.listDeadLetters, request, "reads", options);
      for (const { record, shard, id, attempts, reason } of page.letters) yield Object.assign(new StoredRecord(record!, shard, record!), { id, attempts, reason });
      [request.fromId, request.incarnation] = [page.nextId, page.incarnation];
    } while (request.fromId !== undefined);
  }

  /** Returns dead letters to the queue, and says how many. */
  async redrive(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    return (await this.transport.call(methods.redriveDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }

  /** Deletes dead letters, and says how many. */
  async discard(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    return (await this.transport.call(methods.discardDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }
}

/** One attempt at a job. */
class Lease {
  constructor(private readonly transport: Transport, private readonly names: Names & { receipts: string[] }, private readonly delivery: Delivery) {}

  /** It first waits for the others, each of which would lose an attempt if this job crashed the process. */
  async run(handler: Handler, others: Promise<void>[]): Promise<void> {
    const { record, shard, attempt, jobTimeout } = this.delivery;
    const held = new AbortController();
    const holding = this.#hold(held.signal).catch(ignoring("aborted")).catch((error) => this.#warn("has lost its lease", error)).finally(() => held.abort());
    if (others.length > 0) await Promise.race([Promise.all(others), sleep(aloneWaitMs, held.signal)]);
    if (held.signal.aborted) return;

    const { signal } = scope(toMs(jobTimeout) || Infinity, held.signal);
    const late = sleep(Infinity, signal).then(() => ({ error: new Error(`the job took more than ${toMs(jobTimeout)} ms`) }));
    const job = Object.assign(new StoredRecord(record!, shard, record!), { attempt, signal });
    const handled = Promise.resolve(job).then(handler).then(() => undefined, (error: unknown) => ({ error }));
    const failure = await Promise.race([late, handled]);
    const lost = held.signal.aborted;
    held.abort();
    if (!lost) await this.#settle(failure).catch((error) => this.#warn("may be delivered again", error));
    await Promise.all([holding, handled]);
  }

  /** If this fails, the lease expires. */
  async release(): Promise<void> {
    await this.transport.call(methods.nack, { ...this.names, release: true }, "idempotent", { timeoutMs: 5000 }).catch(() => {});
  }

  /** Extends the lease until that fails. */
  async #hold(signal: AbortSignal): Promise<never> {
    const { lease } = this.delivery;
    for (let began = performance.now(); ;) {
      await sleep(began + toMs(lease) / 3 - performance.now(), signal);
      const timeoutMs = began + toMs(lease) - performance.now();
      began = performance.now();
      await this.transport.call(methods.extend, { ...this.names, lease }, "idempotent", { signal, timeoutMs });
    }
  }

  async #settle(failure?: { error: unknown }): Promise<unknown> {
    if (!failure) return this.transport.call(methods.ack, this.names, "idempotent");
    const { error } = failure;
    const reason = (error instanceof Error ? error.message : String(error)).slice(0, 330).replace(/\p{Surrogate}/gu, "?"); // At most 1,024 bytes.
    if (error instanceof Reject) return this.transport.call(methods.reject, { ...this.names, reason }, "idempotent");
    if (!(error instanceof RetryAfter)) this.#warn("has failed", error);
    const delayMs = error instanceof RetryAfter ? error.delayMs : Math.min(60_000, 125 * 2 ** this.delivery.attempt);
    return this.transport.call(methods.nack, { ...this.names, reason, delay: toDuration(delayMs) }, "idempotent");
  }

  #warn(what: string, error: unknown): void {
    this.transport.warn(`the job at offset ${this.delivery.record?.offset} of shard ${this.delivery.shard} ${what}`, error);
  }
}
