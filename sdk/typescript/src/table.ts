import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { fromDetail, hasCode, ignoring, VarveError } from "./errors.js";
import { Applied } from "./gen/varve/v1/error_pb.js";
import {
  BatchKeysRequestSchema, type BatchKeysResponse, KeyOperationKind, type KeyOperationSchema, type KeyResult, KeyResultSchema, TableEventKind, TableService,
} from "./gen/varve/v1/table_pb.js";
import { hashKey } from "./keys.js";
import { known } from "./options.js";
import { type Key, toBytes, toDuration, toText } from "./records.js";
import { type CreateOptions, describe, Stream } from "./stream.js";
import type { Lane } from "./together.js";
import { type CallOptions, pollMs, randomId, type Transport } from "./transport.js";

/** A key and its value. */
export class Entry {
  readonly key: string;

  constructor(readonly keyBytes: Uint8Array, readonly value: Uint8Array, readonly version: string) {
    this.key = toText(keyBytes);
  }

  text(): string {
    return toText(this.value);
  }

  json(): unknown {
    return JSON.parse(this.text());
  }
}

/** An event of a watch. "synced" follows the current values. After "reset", discard yours: the current ones follow. */
export type Change = { kind: "put" | "delete"; entry: Entry } | { kind: "reset" | "synced"; entry?: undefined };

type Operation = MessageInitShape<typeof KeyOperationSchema> & { key: Uint8Array };

interface WriteOptions extends CallOptions {
  ttlMs?: number;
  ifAbsent?: boolean;
  ifVersion?: string;
}

/** A key-value table. Operations on a key are linearizable, and a write that is retried takes effect once. Concurrent calls share requests. */
export class Table {
  readonly #stream: Stream;

  constructor(private readonly transport: Transport, readonly name: string) {
    this.#stream = new Stream(transport, name);
  }

  async create(options?: CreateOptions): Promise<void> {
    await this.#stream.create({ ...options, compact: true, table: true });
  }

  async get(key: Key, options: CallOptions = {}): Promise<Entry | undefined> {
    this.transport.checkOptions("get", options, known.call);
    const result = await this.#run({ kind: KeyOperationKind.GET, key: toBytes(key) }, options).catch(ignoring("key_not_found"));
    return result && new Entry(toBytes(key), result.value, result.version);
  }

  /** Sets a key, and returns its new version. */
  async put(key: Key, value: unknown, options: WriteOptions = {}): Promise<string> {
    this.transport.checkOptions("put", options, known.write);
    return (await this.#write(KeyOperationKind.PUT, key, { value: toBytes(value, this.transport.serializer) }, options)).version;
  }

  /** Adds to a counter, and returns the sum. */
  async add(key: Key, amount: number | bigint = 1, options: WriteOptions = {}): Promise<bigint> {
    this.transport.checkOptions("add", options, known.write);
    if (typeof amount === "number" && !Number.isSafeInteger(amount)) throw new RangeError(`${amount} is not an exact integer: use a bigint`);
    return (await this.#write(KeyOperationKind.ADD, key, { delta: BigInt(amount) }, options)).sum;
  }

  async delete(key: Key, options: CallOptions & { ifVersion?: string } = {}): Promise<void> {
    this.transport.checkOptions("delete", options, known.deleteKey);
    await this.#write(KeyOperationKind.DELETE, key, {}, options);
  }

  /** Lists the keys in byte order. */
  async *entries(prefix: Key = "", options?: CallOptions): AsyncGenerator<Entry> {
    this.transport.checkOptions("entries", options, known.call);
    const { incarnation } = await describe(this.transport, this.name, options);
    const request = { table: this.name, incarnation, prefix: toBytes(prefix), pageSize: 1000, pageToken: "" };
    do {
      const page = await this.transport.call(TableService.method.listKeys, request, "reads", options);
      yield* page.entries.map((e) => new Entry(e.key, e.value, e.version));
      request.pageToken = page.nextPageToken;
    } while (request.pageToken);
  }

  /** Yields the current values unless `current` is false, and then each change once. */
  async *watch(prefix: Key = "", options: CallOptions & { current?: boolean } = {}): AsyncGenerator<Change> {
    this.transport.checkOptions("watch", options, known.watch);
    const request = { table: this.name, prefix: toBytes(prefix), current: options.current ?? true, cursor: "" };
    for (;;) {
      const limits = request.cursor ? { ...options, waitMs: pollMs, timeoutMs: Infinity } : options;
      const { events, cursor } = await this.transport.poll(TableService.method.watchKeys, request, limits, (r) => r.events.length === 0);
      yield* events.map(({ kind, entry: e }) => ({ kind: TableEventKind[kind].toLowerCase(), entry: e && new Entry(e.key, e.value, e.version) }) as Change);
      request.cursor = cursor;
    }
  }

  async #write(kind: KeyOperationKind, key: Key, change: { value?: Uint8Array; delta?: bigint }, options: WriteOptions): Promise<KeyResult> {
    const idle = this.transport.requestIds; // A shard remembers a limited number, so they are reused.
    const id = idle.pop() ?? { requestId: randomId(), sequence: 0n };
    id.sequence++;
    const { ttlMs, ifAbsent, ifVersion } = options;
    return this.#run({ kind, key: toBytes(key), ...change, ttl: toDuration(ttlMs), ifAbsent, ifVersion, ...id }, options).finally(() => idle.push(id));
  }

  async #run(operation: Operation, options: CallOptions): Promise<KeyResult> {
    // The caller may reuse its bytes after this. An operation that cannot be encoded fails here, without the others.
    const encoded = toBinary(BatchKeysRequestSchema, create(BatchKeysRequestSchema, { operations: [operation] }));
    const hash = hashKey(operation.key);
    const binding = this.transport.binding(this.name);
    const { incarnation, shards } = (binding.table ??= await describe(this.transport, this.name, options));
    const timeoutMs = Math.min(options.timeoutMs ?? this.transport.timeoutMs, 300_000); // A request id counts for ten minutes.
    const lane: Lane<Uint8Array, KeyResult> = {
      name: `keys ${this.name} ${incarnation} ${hash % shards} ${operation.kind} ${timeoutMs}`,
      send: async (encoded, signal) => {
        const details = { encoded, signal, timeoutMs, retry: false };
        return (await this.transport.call(TableService.method.batchKeys, { table: this.name, incarnation }, "idempotent", details)).results;
      },
      failure: (mayHaveApplied) => create(KeyResultSchema, { error: { retryable: true, applied: mayHaveApplied ? Applied.UNKNOWN : Applied.NO } }),
    };
    const deadline = performance.now() + timeoutMs;

    const result = await this.transport.batches.join(lane, encoded, encoded.length, options.signal);
    if (!result.error) return result;
    const first = fromDetail(result.error);
    try {
      if (!result.error.retryable) throw first;
      return await this.#retry(encoded, incarnation, operation.requestId ? "idempotent" : "reads", { ...options, timeoutMs: Math.max(deadline - performance.now(), 0) });
    } catch (error) {
      if (error instanceof VarveError) error.mayHaveApplied = Boolean(operation.requestId) && (first.mayHaveApplied || error.mayHaveApplied);
      if (hasCode(error, "stream_deleted")) binding.table = undefined;
      throw error;
    }
  }

  /** Repeats an operation alone, so that it gets its own retries and its own error. */
  async #retry(encoded: Uint8Array, incarnation: bigint, effect: "idempotent" | "reads", options: CallOptions): Promise<KeyResult> {
    const request = { table: this.name, incarnation };
    const check = ({ results: [{ error }] }: BatchKeysResponse) => {
      if (error) throw fromDetail(error);
    };
    return (await this.transport.call(TableService.method.batchKeys, request, effect, { ...options, encoded: [encoded], check })).results[0];
  }
}
