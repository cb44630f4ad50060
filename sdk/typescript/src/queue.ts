import { ignoring } from "./errors.js";
import { type Delivery, QueueService } from "./gen/varve/v1/queue_pb.js";
import { withJson } from "./json.js";
import { type Handler, Lease, type Names, splitReason } from "./lease.js";
import { known } from "./options.js";
import { StoredRecord, toDuration, toMs } from "./records.js";
import { useStandby } from "./standby.js";
import type { CallOptions, Transport } from "./transport.js";

/** A job that was rejected or has no attempts left. */
export interface DeadLetter extends StoredRecord {
  id: bigint;
  attempts: number;
  reason: string;
  /** The innermost calls, if a JavaScript handler threw an error. */
  stack?: string;
}

export interface QueueSettings {
  leaseMs?: number;
  maxAttempts?: number;
  maxUnfinished?: number;
  jobTimeoutMs?: number;
  ordered?: boolean;
  paused?: boolean;
}

const methods = QueueService.method;
const receiveWaitMs = 2000; // A shutdown waits for the last Receive, because aborting it could cost its jobs an attempt.
const selection = (ids: bigint[] | "all") => (ids === "all" ? { all: true } : { ids });

/** Hands the records of a stream to workers, each at least once. Append to the stream to add a job. */
export class Queue {
  constructor(private readonly transport: Transport, private readonly names: Names) {}

  /**
   * Runs a handler for each job, and extends its lease meanwhile. A job is done when its handler returns, and is
   * retried with a growing delay if it throws. After the signal aborts, the running jobs finish, and then this returns.
   * It waits for a stream that does not exist yet.
   */
  async work(handler: Handler, options: { concurrency?: number; signal?: AbortSignal } = {}): Promise<void> {
    this.transport.checkOptions("work", options, known.work);
    const { concurrency = 1, signal } = options;
    if (!(concurrency >= 1)) throw new RangeError("concurrency must be at least 1");
    // By position. A job's next attempt takes over the slot of an earlier one whose handler has not returned.
    const slots = new Map<string, Promise<void>>();
    const running = new Set<Promise<void>>();
    let incarnation: bigint | undefined;
    let wake = () => {};
    const receive = () => {
      const request = { ...this.names, incarnation, maxRecords: Math.min(concurrency - slots.size, 1000) };
      return this.transport.poll(methods.receive, request, { waitMs: receiveWaitMs }, (r) => r.deliveries.length === 0);
    };
    const start = (delivery: Delivery) => {
      const position = `${delivery.shard} ${delivery.record!.offset}`;
      slots.delete(position);
      const task: Promise<void> = new Lease(this.transport, this.names, delivery).run(handler, delivery.alone ? [...slots.values()] : []).finally(() => {
        if (slots.get(position) === task) slots.delete(position);
        running.delete(task);
        wake();
      });
      slots.set(position, task);
      running.add(task);
      return task;
    };
    const endStandby = this.transport.mayBypassFetch && useStandby((error) => this.transport.warn("leases are not extended while the event loop is blocked", error));
    try {
      while (!signal?.aborted) {
        const response = await (incarnation
          ? receive().catch(ignoring("deadline_exceeded")) : this.transport.awaitStream(`the worker of ${this.names.stream}`, receive, signal));
        incarnation ??= response?.incarnation;
        const [received, stopped, unstarted] = [performance.now(), signal?.aborted, [] as string[]];
        for (const delivery of response?.deliveries ?? []) {
          // Jobs that have waited behind synchronous handlers go back to the queue, which costs them no attempt.
          if (stopped || performance.now() - received > Math.min(toMs(delivery.lease) / 10, 1000)) unstarted.push(delivery.receipt);
          else if (delivery.alone) await start(delivery);
          else void start(delivery);
        }
        if (unstarted.length > 0) await this.#release(unstarted);
        while (slots.size >= concurrency) await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      await Promise.all(running);
      if (endStandby) await endStandby();
    }
  }

  /** If this fails, the leases expire. */
  async #release(receipts: string[]): Promise<void> {
    await this.transport.call(methods.nack, { ...this.names, receipts, release: true }, "idempotent", { timeoutMs: 5000, excuseBlocking: true }).catch(() => {});
  }

  /** Creates the queue, or changes the given settings for all its workers. */
  async configure(given: QueueSettings, options?: CallOptions): Promise<void> {
    this.transport.checkOptions("configure", given, known.queue);
    this.transport.checkOptions("configure", options, known.call);
    const settings = { ...given, lease: toDuration(given.leaseMs), jobTimeout: toDuration(given.jobTimeoutMs) };
    await this.transport.call(methods.configureQueue, { ...this.names, settings }, "idempotent", options);
  }

  /** Counts the jobs. The backlog includes the leased and the delayed ones. */
  async info(options?: CallOptions): Promise<Record<"backlog" | "leased" | "delayed" | "deadLetters", bigint>> {
    this.transport.checkOptions("info", options, known.call);
    const { shards, redriven, deadLetters } = await this.transport.call(methods.describeQueue, this.names, "reads", options);
    const sum = (field: "backlog" | "leased" | "delayed") => shards.reduce((total, s) => total + s[field], redriven?.[field] ?? 0n);
    return withJson({ backlog: sum("backlog"), leased: sum("leased"), delayed: sum("delayed"), deadLetters });
  }

  async *deadLetters(options?: CallOptions): AsyncGenerator<DeadLetter> {
    this.transport.checkOptions("deadLetters", options, known.call);
    const request: Names & { fromId?: bigint; incarnation?: bigint } = { ...this.names };
    do {
      const page = await this.transport.call(methods.listDeadLetters, request, "reads", options);
      for (const { record, shard, id, attempts, reason } of page.letters) {
        yield Object.assign(new StoredRecord(record!, shard, record!), { id, attempts, ...splitReason(reason) });
      }
      [request.fromId, request.incarnation] = [page.nextId, page.incarnation];
    } while (request.fromId !== undefined);
  }

  /** Returns dead letters to the queue, and says how many. */
  async redrive(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    this.transport.checkOptions("redrive", options, known.call);
    return (await this.transport.call(methods.redriveDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }

  /** Deletes dead letters, and says how many. */
  async discard(ids: bigint[] | "all", options?: CallOptions): Promise<bigint> {
    this.transport.checkOptions("discard", options, known.call);
    return (await this.transport.call(methods.discardDeadLetters, { ...this.names, ...selection(ids) }, "once", options)).count;
  }
}
