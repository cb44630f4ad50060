// Makes JSON.stringify work on results, whose 64-bit numbers are bigints.

import { base64Encode } from "@bufbuild/protobuf/wire";

const decoder = new TextDecoder("utf-8", { ignoreBOM: true, fatal: true });

/** Turns a bigint into a decimal string, and bytes into text or, unless they are UTF-8, into `{ base64 }`. */
function jsonValue(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return value.map(jsonValue);
  if (!ArrayBuffer.isView(value)) return value;
  try {
    return decoder.decode(value);
  } catch {
    return { base64: base64Encode(value as Uint8Array) };
  }
}

export function jsonFields(fields: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, jsonValue(value)]));
}

function toJSON(this: object): unknown {
  return jsonFields(this);
}

/** Adds toJSON to an object and those inside it. It is not enumerable, so they still equal plain objects. */
export function withJson<T>(result: T): T {
  if (typeof result !== "object" || result === null || ArrayBuffer.isView(result) || result instanceof Date) return result;
  Object.values(result).forEach(withJson);
  return Array.isArray(result) ? result : Object.defineProperty(result, "toJSON", { value: toJSON, writable: true, configurable: true });
}
