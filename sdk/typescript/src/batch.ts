import { fromBinary } from "@bufbuild/protobuf";
import type { Record as Message } from "./gen/varve/v1/record_pb.js";
import { ProduceRequestSchema } from "./gen/varve/v1/whole_stream_pb.js";
import { type Header, type RecordInput, type Serializer, toBytes } from "./records.js";

// The tags of the fields ProduceRequest.records, and of those in Record and Header.
const [recordTag, keyTag, valueTag, headerTag] = [0x22, 0x0a, 0x12, 0x1a];

interface Pair {
  key?: Uint8Array;
  value?: Uint8Array;
}

/** A record whose parts are bytes. */
export interface Prepared extends Pair {
  headers: Pair[];
  size: number;
}

function fieldSize(length: number | undefined): number {
  return length === undefined ? 0 : 1 + Math.ceil((32 - Math.clz32(length | 1)) / 7) + length;
}

function pairSize({ key, value }: Pair): number {
  return fieldSize(key?.length) + fieldSize(value?.length);
}

function pair(key: unknown, value: unknown, serializer?: Serializer): Pair {
  return { key: key == null ? undefined : toBytes(key), value: value === null ? undefined : toBytes(value, serializer) };
}

/** A new delay replaces that of a record which is appended again. */
function headerPairs(given: NonNullable<RecordInput["headers"]>, delayed: boolean): Pair[] {
  const headers: Header[] = Symbol.iterator in given ? [...given] : Object.entries(given);
  if (!headers.every((header) => Array.isArray(header) && header.length === 2)) throw new TypeError("headers must be an object, or pairs of a name and a value");
  return headers.filter(([name]) => !delayed || (name !== "varve-delay" && name !== "varve-deliver-at")).map(([name, value]) => pair(name, value));
}

export function prepare(value: unknown, { key, headers: given, delay }: RecordInput, serializer?: Serializer): Prepared {
  const headers = given ? headerPairs(given, delay !== undefined) : [];
  if (delay && typeof delay === "object") headers.push(pair("varve-deliver-at", delay.toISOString()));
  else if (delay !== undefined) headers.push(pair("varve-delay", `${Math.ceil(delay)}ms`));
  const own = pair(key, value, serializer);
  return { key: own.key, value: own.value, headers, size: headers.reduce((sum, h) => sum + fieldSize(pairSize(h)), pairSize(own)) };
}

/** The records of a ProduceRequest. Each is encoded when it is added, so that its caller can reuse its bytes. */
export class Batch {
  #buffer = new Uint8Array(1024);
  size = 0;
  count = 0;

  get bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.size);
  }

  records(): Message[] {
    return fromBinary(ProduceRequestSchema, this.bytes).records;
  }

  add(record: Prepared): void {
    const needed = this.size + fieldSize(record.size);
    if (needed > this.#buffer.length) {
      const old = this.bytes;
      this.#buffer = new Uint8Array(Math.max(needed, 4 * this.#buffer.length));
      this.#buffer.set(old);
    }
    this.#pair(recordTag, record.size, record);
    for (const header of record.headers) this.#pair(headerTag, pairSize(header), header);
    this.count++;
  }

  #pair(tag: number, length: number, { key, value }: Pair): void {
    this.#head(tag, length);
    if (key) this.#field(keyTag, key);
    if (value) this.#field(valueTag, value);
  }

  #field(tag: number, bytes: Uint8Array): void {
    this.#head(tag, bytes.length);
    this.#buffer.set(bytes, this.size);
    this.size += bytes.length;
  }

  #head(tag: number, length: number): void {
    this.#buffer[this.size++] = tag;
    for (; length > 0x7f; length >>>= 7) this.#buffer[this.size++] = (length & 0x7f) | 0x80;
    this.#buffer[this.size++] = length;
  }
}
