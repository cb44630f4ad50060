import { Batch, prepare } from "./batch.js";
import { hasCode, VarveError } from "./errors.js";
import { Ack } from "./gen/varve/v1/record_pb.js";
import { type ProduceResponse, WholeStreamService } from "./gen/varve/v1/whole_stream_pb.js";
import { type RecordOptions, toDuration } from "./records.js";
import type { Binding, CallOptions, Transport } from "./transport.js";

export interface AppendOptions extends CallOptions {
  shard?: number;
  expectedOffset?: bigint;
  fenceToken?: string;
  ack?: "quorum" | "archive";
}

const batchBytes = 1_000_000; // nginx takes bodies of up to 1 MiB by default.
const batchRecords = 16_000;

/** Sends records under one of the idle producers. After an unknown outcome, that producer is not used again. */
export async function produce(transport: Transport, stream: string, batch: Batch, options: AppendOptions, binding: Binding): Promise<ProduceResponse> {
  const method = WholeStreamService.method.produce;
  const { producers: idle, shards } = binding;
  const [producer, received] = idle.pop() ?? [(await transport.call(method, { stream }, "reads", options)).producer, Date.now()];
  // A monotonic clock would miss the time for which the machine was suspended. Rounding may have added a millisecond.
  const idleMs = Math.max(0, Date.now() - received - 1);
  const { shard, expectedOffset, fenceToken } = options;
  const request = { stream, producer, idle: toDuration(idleMs), shard, expectedOffset, fenceToken, ack: options.ack === "archive" ? Ack.ARCHIVE : Ack.QUORUM };
  try {
    const response = await transport.call(method, request, "idempotent", { ...options, encoded: batch.bytes });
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
 * Appends records in the background, once and in order.
 * After a failure it stores nothing more, so that no shard has a gap, and all its methods throw that error.
 */
export class Producer {
  readonly #binding: Binding = { producers: [], shards: 0 };
  /** One for each batch that is not stored yet. Each follows the one before, and none rejects. */
  readonly #deliveries: Promise<void>[] = [];
  #open?: Batch;
  #buffered = 0;
  #hasStored = false;
  #error?: Error;

  constructor(private readonly transport: Transport, private readonly stream: string, private readonly options: AppendOptions, private readonly maxBuffered: number) {}

  /** Queues a record. Await it, which waits only while the buffer is full. */
  async send(value: unknown, options: RecordOptions = {}): Promise<void> {
    this.#check();
    const record = prepare(value, options);
    if (!this.#open || this.#open.size + record.size > batchBytes || this.#open.count >= batchRecords) {
      this.#open = new Batch();
      this.#deliveries.push(this.#deliver(this.#open, this.#deliveries.at(-1)));
    }
    const before = this.#open.size;
    this.#open.add(record);
    this.#buffered += this.#open.size - before;
    while (this.#buffered > this.maxBuffered) await this.#deliveries[0];
    this.#check();
  }

  /** Waits until the records that were sent so far are stored. Call it before you drop the producer. */
  async flush(): Promise<void> {
    await this.#deliveries.at(-1);
    this.#check();
  }

  #check(): void {
    if (this.#error) throw this.#error;
  }

  async #deliver(batch: Batch, previous?: Promise<void>): Promise<void> {
    await previous;
    if (this.#open === batch) this.#open = undefined;
    try {
      this.#check();
      await produce(this.transport, this.stream, batch, this.options, this.#binding);
      this.#hasStored = true;
    } catch (error) {
      // The caller cannot tell which of its records were in this batch.
      if (error instanceof VarveError) error.mayHaveApplied ||= this.#hasStored;
      this.#error = error as Error;
    }
    this.#buffered -= batch.size;
    void this.#deliveries.shift();
  }
}
