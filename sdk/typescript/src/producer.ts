import { Batch, prepare } from "./batch.js";
import { type FailedRecord, hasCode, VarveError } from "./errors.js";
import { reportAtExit } from "./exit.js";
import { Ack } from "./gen/varve/v1/record_pb.js";
import { type ProduceResponse, WholeStreamService } from "./gen/varve/v1/whole_stream_pb.js";
import { withJson } from "./json.js";
import { known } from "./options.js";
import { type RecordInput, toDuration } from "./records.js";
import { scope, sleep } from "./signals.js";
import type { Binding, CallOptions, Transport } from "./transport.js";

export interface AppendOptions extends CallOptions {
  shard?: number;
  expectedOffset?: bigint;
  fenceToken?: string;
  ack?: "quorum" | "archive";
  /** The broker compresses the records before it replicates and stores them. */
  compression?: "zstd";
  /** The append fails unless the stream has this incarnation, so it never creates the stream. */
  incarnation?: bigint;
}

export function checkAppendOptions({ compression, incarnation }: AppendOptions): void {
  if (incarnation !== undefined && !(typeof incarnation === "bigint" && incarnation > 0n)) {
    throw new TypeError(`incarnation is ${String(incarnation)}: pass the bigint of a position, a feed's source or info()`);
  }
  if (compression && compression !== "zstd") throw new TypeError(`compression is ${JSON.stringify(compression)}: use "zstd", or omit it`);
}

const batchBytes = 1_000_000; // nginx takes bodies of up to 1 MiB by default.
const batchRecords = 16_000;
/** After a silence of this length, a producer asks whether its stream has gained shards. */
const recountAfterMs = 60_000;

/** Sends records under one of the idle producers. After an unknown outcome, that producer is not used again. */
export async function produce(transport: Transport, stream: string, batch: Batch, options: AppendOptions, binding: Binding): Promise<ProduceResponse> {
  const last = binding.producers.at(-1);
  if (last && Date.now() - last[1] > recountAfterMs) await send(transport, stream, new Batch(), options, binding);
  return send(transport, stream, batch, options, binding);
}

async function send(transport: Transport, stream: string, batch: Batch, options: AppendOptions, binding: Binding): Promise<ProduceResponse> {
  const method = WholeStreamService.method.produce;
  const { producers: idle, shards } = binding;
  const { incarnation } = options;
  const [producer, received] = idle.pop() ?? [(await transport.call(method, { stream, incarnation }, "reads", options)).producer, Date.now()];
  // A monotonic clock would miss the time for which the machine was suspended. Rounding may have added a millisecond.
  const idleMs = Math.max(0, Date.now() - received - 1);
  const { shard, expectedOffset, fenceToken } = options;
  const [ack, compress] = [options.ack === "archive" ? Ack.ARCHIVE : Ack.QUORUM, Boolean(options.compression)];
  const request = { stream, producer, idle: toDuration(idleMs), shard, expectedOffset, fenceToken, ack, compress };
  try {
    const response = await transport.call(method, request, "idempotent", { ...options, encoded: [batch.bytes] });
    if (response.shards > binding.shards) [idle.length, binding.shards] = [0, response.shards]; // The others would send keys back to their old shards.
    if (response.shards === binding.shards) idle.push([response.producer, Date.now()]);
    return response;
  } catch (error) {
    if (hasCode(error, "not_found", "stream_deleted", "rewound", "sequence_gap")) idle.length = binding.shards = 0;
    else if (error instanceof VarveError && error.detail && !error.mayHaveApplied && shards === binding.shards) idle.push([producer, received]);
    throw error;
  }
}

/**
 * Appends records in the background, once and in order. It retries through an outage of any length, unless it has its own `timeoutMs`.
 * After a failure it stores nothing more, so that no shard has a gap, and all its methods throw that error.
 */
export class Producer {
  readonly #binding: Binding = { producers: [], shards: 0 };
  /** One for each batch that is not stored yet. Each follows the one before, and none rejects. */
  readonly #deliveries: Promise<void>[] = [];
  /** The batches that are not acknowledged, oldest first. They stay after a failure. */
  readonly #pending: Batch[] = [];
  #firstMayHaveApplied = false;
  #open?: Batch;
  #buffered = 0;
  #hasStored = false;
  #error?: Error;

  constructor(private readonly transport: Transport, private readonly stream: string, private readonly options: AppendOptions, private readonly maxBuffered: number) {}

  /** Queues a record. Await it, which waits only while the buffer is full. */
  async send(value: unknown, options: RecordInput = {}): Promise<void> {
    this.transport.checkOptions("send", options, known.record);
    this.#check();
    const record = prepare(value, options, this.transport.serializer);
    if (!this.#open || this.#open.size + record.size > batchBytes || this.#open.count >= batchRecords) {
      this.#open = new Batch();
      this.#pending.push(this.#open);
      reportAtExit(this.#report, true);
      this.#deliveries.push(this.#deliver(this.#open, this.#deliveries.at(-1)));
    }
    const before = this.#open.size;
    this.#open.add(record);
    this.#buffered += this.#open.size - before;
    while (this.#buffered > this.maxBuffered) await this.#deliveries[0];
    this.#check();
  }

  /**
   * Waits until the records that were sent so far are stored. Call it before you drop the producer.
   * It throws if no batch is stored within the `timeoutMs` of the call, or one that was given to `connect`. The records then stay queued.
   */
  async flush(options: CallOptions = {}): Promise<void> {
    this.transport.checkOptions("flush", options, known.call);
    const { signal, timeoutMs = this.options.timeoutMs === undefined ? this.transport.flushTimeoutMs : Infinity } = options;
    for (const delivery of [...this.#deliveries]) {
      const wait = scope(timeoutMs, signal);
      const late = await Promise.race([delivery, sleep(Infinity, wait.signal).then(() => true)]);
      wait.abort();
      if (late && !this.#error) throw new VarveError(signal?.aborted ? "aborted" : "deadline_exceeded", `${this.#summary()}, and stay queued`, { mayHaveApplied: true });
    }
    this.#check();
  }

  /** After a failure, the records that were accepted and not acknowledged, in their order. */
  get failed(): FailedRecord[] {
    return (this.#error ? this.#pending : []).flatMap((batch, i) => batch.records().map(({ key = null, value = null, headers }) =>
      withJson<FailedRecord>({ key, value, headers: headers.map((h) => [h.key, h.value ?? null]), mayHaveApplied: i === 0 && this.#firstMayHaveApplied })));
  }

  #summary(): string {
    return `the last ${this.#pending.reduce((sum, batch) => sum + batch.count, 0)} records of a producer of ${this.stream} were not acknowledged`;
  }

  /** It bypasses onWarning, because a logger may write nothing during an exit. */
  readonly #report = (): void => console.error(`varve: ${this.#summary()}: ${this.#error?.message ?? "await producer.flush() before the process exits"}`);

  #check(): void {
    if (!this.#error) return;
    reportAtExit(this.#report, false);
    throw this.#error;
  }

  async #deliver(batch: Batch, previous?: Promise<void>): Promise<void> {
    await previous;
    if (this.#open === batch) this.#open = undefined;
    if (!this.#error) await this.#store(batch);
    this.#buffered -= batch.size;
    void this.#deliveries.shift();
  }

  async #store(batch: Batch): Promise<void> {
    const { timeoutMs = Infinity } = this.options;
    try {
      await produce(this.transport, this.stream, batch, { ...this.options, timeoutMs }, this.#binding);
      this.#hasStored = true;
      this.#pending.shift();
      reportAtExit(this.#report, this.#pending.length > 0);
    } catch (error) {
      if (error instanceof VarveError) {
        this.#firstMayHaveApplied = error.mayHaveApplied;
        error.mayHaveApplied ||= this.#hasStored; // This covers all records of the producer.
      }
      this.#error = error as Error;
      reportAtExit(this.#report, !hasCode(error, "aborted"));
      this.transport.warn(`${this.#summary()}: producer.failed has them`, error);
    }
  }
}
