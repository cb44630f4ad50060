// Leases the jobs of a queue, and starts their handlers.

import { ignoring } from "./errors.js";
import { type Delivery, QueueService, type ReceiveResponse } from "./gen/varve/v1/queue_pb.js";
import { type Handler, Lease, type Names, release } from "./lease.js";
import { toMs } from "./records.js";
import { useStandby } from "./standby.js";
import { randomId, type Transport } from "./transport.js";

const receiveWaitMs = 2000; // A shutdown waits for the last Receive, because aborting it could cost its jobs an attempt.
const maxReceive = 1000;
/** How much work a worker leases ahead. Slower jobs are left to other workers. */
const prefetchMs = 20;
/** How often a worker with short jobs reads the queue's settings. */
const settingsAgeMs = 60_000;
let workers = 0;

export function workerName(): string {
  try {
    return `${process.getBuiltinModule("node:os").hostname().slice(0, 64)}-${process.pid}-${++workers}`;
  } catch { // This is a browser, or Node.js before 20.16.
    return `worker-${randomId().slice(0, 8)}`;
  }
}

/** One call of `Queue.work`. */
export class Worker {
  /** The jobs that count toward the concurrency, by position. A job's next attempt takes over the slot of an earlier one whose handler has not returned. */
  readonly #slots = new Map<string, Promise<void>>();
  /** The jobs that have given up their slots, and wait for their acknowledgement. */
  readonly #settling = new Set<Promise<void>>();
  readonly #running = new Set<Promise<void>>();
  #incarnation?: bigint;
  /** How long a handler takes. It rises at once, and falls slowly. */
  #jobMs = Infinity;
  /** Whether the queue gives a job another attempt after a crash. */
  #retries = false;
  #settingsDue = 0;
  #wake = () => {};

  constructor(
    private readonly transport: Transport, private readonly names: Names, private readonly handler: Handler,
    private readonly options: { concurrency: number; name: string; signal?: AbortSignal },
  ) {}

  async run(): Promise<void> {
    const { transport, names, options: { signal } } = this;
    const endStandby = transport.mayBypassFetch && useStandby((error) => transport.warn("leases are not extended while the event loop is blocked", error));
    try {
      while (!signal?.aborted) {
        const response = await (this.#incarnation
          ? this.#receive().catch(ignoring("deadline_exceeded")) : transport.awaitStream(`the worker of ${names.stream}`, () => this.#receive(), signal));
        this.#incarnation ??= response?.incarnation;
        const unstarted = await this.#startAll(response?.deliveries ?? []);
        if (unstarted.length > 0) await release(transport, names, unstarted);
        await this.#readSettings();
        await this.#awaitSlot(Infinity);
      }
    } finally {
      await Promise.all(this.#running);
      if (endStandby) await endStandby();
    }
  }

  /** Returns how many jobs to lease beyond the free slots. */
  #ahead(): number {
    if (!this.#retries || this.#jobMs >= prefetchMs) return 0;
    return Math.floor(Math.min((this.options.concurrency * prefetchMs) / this.#jobMs, maxReceive));
  }

  /** With a single attempt, a crash would make dead letters of the jobs that were leased ahead. */
  async #readSettings(): Promise<void> {
    if (this.#jobMs >= prefetchMs || performance.now() < this.#settingsDue) return;
    this.#settingsDue = performance.now() + settingsAgeMs;
    const options = { timeoutMs: 3 * receiveWaitMs, retry: false, signal: this.options.signal };
    const queue = await this.transport.call(QueueService.method.describeQueue, this.names, "reads", options).catch(() => undefined);
    if (queue) this.#retries = (queue.settings?.maxAttempts ?? 0) > 1; // Otherwise the worker goes on with what it knows.
  }

  #receive(): Promise<ReceiveResponse> {
    // The first request does not wait, or it would create the queue again if that is deleted meanwhile.
    const mustExist = this.#incarnation !== undefined;
    const maxRecords = Math.min(this.options.concurrency - this.#slots.size + this.#ahead(), maxReceive);
    const request = { ...this.names, incarnation: this.#incarnation, mustExist, worker: this.options.name, maxRecords };
    return this.transport.poll(QueueService.method.receive, request, { waitMs: mustExist ? receiveWaitMs : 0 }, (r) => r.deliveries.length === 0);
  }

  /** Starts the jobs of a response as slots become free. It returns those that have waited too long for a slot, or behind synchronous handlers. */
  async #startAll(deliveries: Delivery[]): Promise<Delivery[]> {
    const received = performance.now();
    for (const [i, delivery] of deliveries.entries()) {
      const startBy = received + Math.min(toMs(delivery.lease) / 10, 1000);
      if (!(await this.#awaitSlot(i === 0 ? Infinity : startBy)) || this.options.signal?.aborted) return deliveries.slice(i);
      const task = this.#start(delivery, received);
      if (delivery.alone) await task;
    }
    return [];
  }

  /** Returns whether a slot is free before the deadline. */
  async #awaitSlot(deadline: number): Promise<boolean> {
    while (performance.now() < deadline) {
      if (this.#slots.size < this.options.concurrency) return true;
      let timer: ReturnType<typeof setTimeout> | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        if (deadline < Infinity) timer = setTimeout(resolve, deadline - performance.now());
      });
      clearTimeout(timer);
    }
    return false;
  }

  #start(delivery: Delivery, received: number): Promise<void> {
    const position = `${delivery.shard} ${delivery.record!.offset}`;
    const began = performance.now();
    const free = () => {
      if (this.#slots.get(position) === task) this.#slots.delete(position);
      this.#wake();
    };
    const onReturn = (succeeded: boolean) => {
      const took = performance.now() - began;
      this.#jobMs = this.#jobMs === Infinity ? took : Math.max(took, 0.75 * this.#jobMs + 0.25 * took);
      // The acknowledgement would take longer than the job. If too many are outstanding, the worker waits for them.
      if (!succeeded || this.#settling.size >= 2 * this.#ahead()) return;
      this.#settling.add(task);
      free();
    };
    this.#slots.delete(position);
    const others = delivery.alone ? [...this.#slots.values(), ...this.#settling] : [];
    const task: Promise<void> = new Lease(this.transport, this.names, delivery, this.options.name).run(this.handler, others, received, onReturn).finally(() => {
      this.#running.delete(task);
      this.#settling.delete(task);
      free();
    });
    this.#slots.set(position, task);
    this.#running.add(task);
    return task;
  }
}
