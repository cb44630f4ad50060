// Decodes the records of a read one at a time, while the broker prepares the next response.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { RecordSchema } from "./gen/varve/v1/record_pb.js";
import { type ReadResponse, ReadResponseSchema } from "./gen/varve/v1/stream_pb.js";
import { type FetchResponse, FetchResponseSchema } from "./gen/varve/v1/whole_stream_pb.js";
import { type RecordFields, StoredRecord } from "./records.js";

export interface Page extends ReadResponse {
  /** Takes the place of `records`. */
  encoded: Uint8Array[];
}

export interface Fetched extends FetchResponse {
  pages: Page[];
}

/** Separates the values of a repeated field from the rest of a message. */
function split(message: Uint8Array, field: number): [values: Uint8Array[], rest: Uint8Array] {
  const [reader, values, rest] = [new BinaryReader(message), [] as Uint8Array[], [] as number[]];
  while (reader.pos < reader.len) {
    let at = reader.pos;
    const [number, type] = reader.tag();
    if (number === field) values.push(reader.bytes());
    else for (reader.skip(type); at < reader.pos; at++) rest.push(message[at]);
  }
  return [values, Uint8Array.from(rest)];
}

export function decodePage(message: Uint8Array): Page {
  const [encoded, rest] = split(message, ReadResponseSchema.field.records.number);
  return { ...fromBinary(ReadResponseSchema, rest), encoded };
}

export function decodeFetched(message: Uint8Array): Fetched {
  const [pages, rest] = split(message, FetchResponseSchema.field.pages.number);
  return { ...fromBinary(FetchResponseSchema, rest), pages: pages.map(decodePage) };
}

const { key, value, offset } = RecordSchema.field;

/** The headers and the times are decoded only if the application asks for them. */
export function decodeRecord(message: Uint8Array, shard: number): StoredRecord {
  const fields: RecordFields = { key: undefined, value: undefined, offset: undefined };
  for (const reader = new BinaryReader(message); reader.pos < reader.len; ) {
    const [number, type] = reader.tag();
    if (number === key.number) fields.key = reader.bytes();
    else if (number === value.number) fields.value = reader.bytes();
    else if (number === offset.number) fields.offset = BigInt(reader.uint64());
    else reader.skip(type);
  }
  return new StoredRecord(fields, shard, message);
}
