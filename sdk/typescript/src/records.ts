import { fromBinary } from "@bufbuild/protobuf";
import { type Duration, timestampDate } from "@bufbuild/protobuf/wkt";
import { type Record as Message, RecordSchema } from "./gen/varve/v1/record_pb.js";
import { jsonFields } from "./json.js";

export type Key = string | Uint8Array;

/** Replaces JSON for the values of records and tables. Bytes and a record's null are stored as they are. */
export type Serializer = (value: unknown) => Uint8Array | string;

export type Header = readonly [name: string, value: string | Uint8Array | null];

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

/** The options of a record, also in the form in which they were read. */
export interface RecordInput extends Pick<RecordOptions, "delay"> {
  key?: Key | null;
  headers?: RecordOptions["headers"] | Iterable<Header>;
}

/** Where a record is stored. */
export interface Position {
  shard: number;
  offset: bigint;
  /** These two tell the record from another one of a recreated or restored stream. JSON has them, but a copy with `...` does not. */
  incarnation?: bigint;
  lineage?: bigint;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Unlike instanceof, it recognizes objects of another realm, such as those that Node.js returns under Jest. */
export function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value);
}

/** Encodes text as UTF-8, and anything else but bytes as JSON. It does not copy bytes. */
export function toBytes(value: unknown, serializer?: Serializer): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (typeof value === "object" && tagOf(value) === "[object ArrayBuffer]") return new Uint8Array(value as ArrayBuffer);
  if (serializer) return toBytes(serializer(value));
  const text = typeof value === "string" || typeof value === "bigint" ? String(value) : JSON.stringify(value);
  // JSON would turn a Blob, a Map or a Promise into {}.
  const type = text === "{}" || text === undefined ? tagOf(value) : undefined;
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

  toJSON(): Record<string, unknown> {
    return jsonFields({ ...this, signal: undefined, headers: this.headers, createTime: this.createTime, appendTime: this.appendTime });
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
