import { fromBinary } from "@bufbuild/protobuf";
import { type Duration, timestampDate } from "@bufbuild/protobuf/wkt";
import { type Record as Message, RecordSchema } from "./gen/varve/v1/record_pb.js";

export type Key = string | Uint8Array;

export interface RecordOptions {
  key?: Key;
  headers?: Record<string, string | Uint8Array | null>;
  /** Queues deliver the record after this many milliseconds, or at this time. */
  delay?: number | Date;
}

export interface NewRecord extends RecordOptions {
  /** Bytes, text, null, or anything else that JSON can express. */
  value: unknown;
}

/** Where a record is stored. */
export interface Position {
  shard: number;
  offset: bigint;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Encodes text as UTF-8, and anything else but bytes as JSON. It does not copy bytes. */
export function toBytes(value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  const text = typeof value === "string" || typeof value === "bigint" ? String(value) : JSON.stringify(value);
  // JSON would turn a Blob, a Map or a Promise into {}.
  const type = text === "{}" || text === undefined ? Object.prototype.toString.call(value) : undefined;
  if (type && type !== "[object Object]") throw new TypeError(`${type} cannot be stored: give bytes, text or plain data`);
  return encoder.encode(text);
}

export function toText(bytes: Uint8Array | null): string {
  return bytes ? decoder.decode(bytes) : "";
}

export function toDuration(ms: number | undefined) {
  return ms === undefined ? undefined : { seconds: BigInt(Math.trunc(ms / 1000)), nanos: Math.trunc((ms % 1000) * 1e6) };
}

export function toMs(duration: Duration | undefined): number {
  return duration ? Number(duration.seconds) * 1000 + duration.nanos / 1e6 : 0;
}

export type RecordFields = Pick<Message, "key" | "value" | "offset">;

/** A stored record. */
export class StoredRecord {
  readonly offset: bigint;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  #whole: Message | Uint8Array;

  constructor(message: RecordFields, readonly shard: number, whole: Message | Uint8Array) {
    this.offset = message.offset ?? 0n;
    this.key = message.key ?? null;
    this.value = message.value ?? null;
    this.#whole = whole;
  }

  get #message(): Message {
    return this.#whole instanceof Uint8Array ? (this.#whole = fromBinary(RecordSchema, this.#whole)) : this.#whole;
  }

  text(): string {
    return toText(this.value);
  }

  json(): unknown {
    return this.value && JSON.parse(this.text());
  }

  /** The headers in their order. Names may repeat. */
  get headers(): [string, Uint8Array | null][] {
    return this.#message.headers.map((h) => [h.key, h.value ?? null]);
  }

  get createTime(): Date {
    return timestampDate(this.#message.createTime!);
  }

  get appendTime(): Date {
    return timestampDate(this.#message.appendTime!);
  }
}
