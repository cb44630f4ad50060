// Sends the concurrent operations on a table in batches.

import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { VarveError } from "./errors.js";
import { Applied } from "./gen/varve/v1/error_pb.js";
import { BatchKeysRequestSchema, type KeyOperationSchema, type KeyResult, KeyResultSchema, TableService } from "./gen/varve/v1/table_pb.js";
import { sleep } from "./signals.js";
import type { Transport } from "./transport.js";

const maxOperations = 1000;
/** Proxies often refuse a request of more than 1 MiB. */
const maxBytes = 256 << 10;
/** The longest that a batch waits for the answer to the one before it. */
const maxHoldMs = 5;

export type Operation = MessageInitShape<typeof KeyOperationSchema> & { key: Uint8Array };

/** What the operations of a batch have in common, beside their kind. */
export interface Lane {
  table: string;
  incarnation: bigint;
  shard: number;
  timeoutMs: number;
}

/** Returns the shard of a key, as Kafka's default partitioner does with MurmurHash2. */
export function shardOf(key: Uint8Array, shards: number): number {
  const factor = 0x5bd1e995;
  const wordAt = (start: number) => key.subarray(start, start + 4).reduceRight((word, byte) => (word << 8) | byte, 0);
  const whole = key.length - (key.length % 4);
  let state = 0x9747b28c ^ key.length;
  for (let start = 0; start < whole; start += 4) {
    const word = Math.imul(wordAt(start), factor);
    state = Math.imul(state, factor) ^ Math.imul(word ^ (word >>> 24), factor);
  }
  if (whole < key.length) state = Math.imul(state ^ wordAt(whole), factor);
  state = Math.imul(state ^ (state >>> 13), factor);
  return ((state ^ (state >>> 15)) & 0x7fffffff) % shards;
}

/** Sends an operation once, together with others. If the whole request fails or the signal aborts, the result has a retryable error. */
export function attempt(transport: Transport, lane: Lane, operation: Operation, signal?: AbortSignal): Promise<KeyResult> {
  const encoded = toBinary(BatchKeysRequestSchema, create(BatchKeysRequestSchema, { operations: [operation] })); // An invalid one fails alone.
  const name = `${lane.table} ${lane.incarnation} ${lane.shard} ${lane.timeoutMs} ${operation.kind}`;
  const newest = transport.batches.get(name);
  if (newest?.hasSpace(encoded.length)) return newest.add(encoded, signal);
  const batch = new KeyBatch(transport, lane, newest?.answered);
  transport.batches.set(name, batch);
  void batch.answered.then(() => transport.batches.get(name) === batch && transport.batches.delete(name));
  return batch.add(encoded, signal);
}

function failure(mayHaveApplied: boolean): KeyResult {
  return create(KeyResultSchema, { error: { retryable: true, applied: mayHaveApplied ? Applied.UNKNOWN : Applied.NO } });
}

interface Call {
  encoded: Uint8Array;
  end: (result: KeyResult) => void;
}

/** One request. It takes operations while the request before it is outstanding. */
export class KeyBatch {
  readonly answered: Promise<void>;
  /** Those whose callers are waiting. */
  readonly #calls = new Set<Call>();
  readonly #abandoned = new AbortController();
  #size = 0;
  #sent = false;

  constructor(private readonly transport: Transport, private readonly lane: Lane, previous?: Promise<void>) {
    this.answered = hold(previous).then(() => this.#send());
  }

  hasSpace(size: number): boolean {
    return !this.#sent && this.#calls.size < maxOperations && this.#size + size <= maxBytes;
  }

  add(encoded: Uint8Array, signal?: AbortSignal): Promise<KeyResult> {
    return new Promise((resolve) => {
      const end = (result: KeyResult) => {
        signal?.removeEventListener("abort", abort);
        this.#calls.delete(call);
        resolve(result);
      };
      const abort = () => {
        end(failure(this.#sent));
        if (this.#sent && this.#calls.size === 0) this.#abandoned.abort();
      };
      const call = { encoded, end };
      this.#calls.add(call);
      this.#size += encoded.length;
      signal?.addEventListener("abort", abort);
      if (signal?.aborted) abort();
    });
  }

  async #send(): Promise<void> {
    this.#sent = true;
    const calls = [...this.#calls];
    if (calls.length === 0) return;
    const encoded = new Uint8Array(this.#size);
    let length = 0;
    for (const call of calls) {
      encoded.set(call.encoded, length);
      length += call.encoded.length;
    }
    const { table, incarnation, timeoutMs } = this.lane;
    const details = { encoded: encoded.subarray(0, length), timeoutMs, retry: false, signal: this.#abandoned.signal };
    try {
      const { results } = await this.transport.call(TableService.method.batchKeys, { table, incarnation }, "idempotent", details);
      calls.forEach((call, i) => call.end(results[i] ?? failure(true)));
    } catch (error) {
      for (const call of calls) call.end(failure(!(error instanceof VarveError) || error.mayHaveApplied));
    }
  }
}

async function hold(previous?: Promise<void>): Promise<void> {
  if (!previous) return;
  const waiting = new AbortController();
  await Promise.race([previous, sleep(maxHoldMs, waiting.signal)]);
  waiting.abort();
}
