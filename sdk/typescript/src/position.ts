import { jsonFields } from "./json.js";
import { fullName } from "./names.js";
import { type Position, StoredRecord } from "./records.js";

/** What an append returned, also after a round trip through JSON. */
export type JobPosition = { [Name in keyof Position]: bigint | number | string };

function toJSON(this: Position): unknown {
  return jsonFields({ ...this, incarnation: this.incarnation, lineage: this.lineage });
}

/** Only the shard and the offset are enumerable, so the result equals `{ shard, offset }`, and is valid as the options of a read. */
export function newPosition(shard: number, offset: bigint, incarnation: bigint, lineage?: bigint): Position {
  return Object.defineProperties({ shard, offset }, { incarnation: { value: incarnation }, lineage: { value: lineage }, toJSON: { value: toJSON } });
}

export function parsePosition(position: JobPosition): Position {
  const field = (name: keyof Position, bits = 64n) => {
    const value = position?.[name];
    if (/^\d+$/.test(String(value)) && BigInt(value!) < 1n << bits && (typeof value !== "number" || Number.isSafeInteger(value))) return BigInt(value!);
    throw new TypeError(`the position's ${name} is ${value}: pass what append returned, or its parsed JSON`);
  };
  const optional = (name: keyof Position) => (position[name] == null ? undefined : field(name));
  return { shard: Number(field("shard", 32n)), offset: field("offset"), incarnation: optional("incarnation"), lineage: optional("lineage") };
}

/** Returns the fields of a request that name a job. */
export function jobFields(position: JobPosition, source?: string): Position & { source?: string } {
  const fields = parsePosition(position);
  if (source == null) return fields;
  if (!fields.incarnation) throw new TypeError("a position in a source needs its incarnation: pass what append returned, or its parsed JSON");
  return { ...fields, source: fullName(source) };
}

/** Is `jobFields` for a call that changes the job. It refuses a copy that could name a job of a recreated or restored stream. */
export function exactJobFields(position: JobPosition, source?: string): Position & { source?: string } {
  const fields = jobFields(position, source);
  if (fields.incarnation || position instanceof StoredRecord) return fields;
  throw new TypeError("the position has no incarnation: pass what append returned, or its parsed JSON, and not a copy made with ... or structuredClone");
}
