// @ts-check
// Reads pages of records in both directions, merged over shards by append time. Offsets are
// bigints, because they can exceed what a number holds exactly.

import { call } from "../../lib/api.js";

/** @typedef {{key?: string, value?: string}} Header */
/** @typedef {{shard: number, offset: bigint, key?: string, value?: string, headers?: Header[], appendTime: string, createTime?: string}} StoredRecord */
/** @typedef {{shard: number, first: bigint, next: bigint}} Range The offsets of one shard that may be read. */
/** @typedef {Map<number, bigint>} Position A place between two records of each shard: the offset that follows it. */
/** @typedef {{stream: import("./stats.js").Stream, signal: AbortSignal}} Source */

export const pageSize = 50;
const maxChunk = 1000;
const maxSearched = 20000;
export const maxPageWeight = 16 << 20;

/**
 * Returns the position of the first record that was appended at or after a time.
 * @param {Source} source
 * @param {Range[]} ranges
 * @param {string} time
 * @returns {Promise<Position>}
 */
export async function seek(source, ranges, time) {
  return new Map(await Promise.all(ranges.map(async ({ shard, first, next }) => {
    const page = first < next ? await read(source, { shard, time, maxRecords: 1 }) : {};
    return /** @type {const} */ ([shard, BigInt(page.records?.[0].offset ?? next)]);
  })));
}

/**
 * Reads the records next to a position, nearest first. It stops at a full page, or when it has
 * downloaded or searched too much. `end` is where it stopped, and `more` whether records follow.
 * @param {Source} source
 * @param {Range[]} ranges
 * @param {Position} from A shard that is absent is read from its end in that direction.
 * @param {"older" | "newer"} direction
 * @param {(record: StoredRecord) => boolean} matches
 */
export async function readPage(source, ranges, from, direction, matches) {
  const newer = direction === "newer";
  const chunk = Math.ceil(pageSize / ranges.length) + 1;
  /** @type {Position} */
  const start = new Map();
  const cursors = await Promise.all(ranges.map(async ({ shard, first, next }) => {
    const at = clamp(from.get(shard) ?? (newer ? first : next), first, next);
    start.set(shard, at);
    const rest = newer ? forward(source, { shard, first: at, next }, chunk) : backward(source, { shard, first, next: at }, chunk);
    return { rest, head: (await rest.next()).value };
  }));
  const end = new Map(start);
  /** @type {StoredRecord[]} */
  const records = [];
  let [searched, kept, seen] = [0, 0, 0];
  while (records.length < pageSize && searched < maxSearched && kept < maxPageWeight && seen < 4 * maxPageWeight) {
    let best;
    for (const c of cursors) if (c.head && (!best?.head || isBefore(c.head, best.head) === newer)) best = c;
    const record = best?.head;
    if (!best || !record) break;
    searched++;
    seen += weight(record);
    if (matches(record)) {
      records.push(record);
      kept += weight(record);
    }
    end.set(record.shard, newer ? record.offset + 1n : record.offset);
    best.head = (await best.rest.next()).value;
  }
  return { records, kept, searched, start, end, more: cursors.some((c) => c.head) };
}

/**
 * @param {Source} source
 * @param {Range} range
 * @param {number} chunk The number of records in the first call. Later calls ask for more.
 * @returns {AsyncGenerator<StoredRecord, undefined>}
 */
async function* forward(source, { shard, first, next }, chunk) {
  for (let at = first; at < next; chunk = Math.min(2 * chunk, maxChunk)) {
    const page = await read(source, { shard, offset: String(at), maxRecords: String(clamp(next - at, 1n, BigInt(chunk))) });
    if (!page.records) return;
    for (const r of page.records) {
      const offset = BigInt(r.offset);
      if (offset >= next) return;
      yield { ...r, shard, offset };
    }
    at = BigInt(page.nextOffset);
  }
}

/**
 * The API reads only forward, so this reads spans of offsets and reverses them. The span grows to
 * cross the gaps of a compacted stream, and shrinks if it holds too much.
 * @param {Source} source
 * @param {Range} range
 * @param {number} chunk
 * @returns {AsyncGenerator<StoredRecord, undefined>}
 */
async function* backward(source, { shard, first, next }, chunk) {
  for (let span = BigInt(chunk); next > first;) {
    const from = clamp(next - span, first, next);
    const records = [];
    let total = 0;
    const tooMuch = () => records.length > maxChunk || (records.length > 1 && total > maxPageWeight);
    for await (const record of forward(source, { shard, first: from, next }, maxChunk)) {
      records.push(record);
      total += weight(record);
      if (tooMuch()) break;
    }
    if (tooMuch()) {
      span = (next - from + 3n) / 4n;
      continue;
    }
    next = from;
    if (2 * records.length <= maxChunk && 2 * total <= maxPageWeight) span *= 2n;
    yield* records.reverse();
  }
}

/** @param {Source} source @param {object} request */
function read({ stream, signal }, request) {
  // Naming the incarnation also keeps a read from creating a stream that was deleted.
  const defaults = { clamp: true, allowGaps: true, stopAtTransaction: true, maxBytes: 1 << 20 };
  return call("StreamService/Read", { stream: stream.name, incarnation: stream.incarnation, ...defaults, ...request }, signal);
}

/** Orders records of different shards. @param {StoredRecord} a @param {StoredRecord} b */
function isBefore(a, b) {
  return (Date.parse(a.appendTime) - Date.parse(b.appendTime) || a.shard - b.shard) < 0;
}

/** @param {StoredRecord} r */
function weight(r) {
  return (r.headers ?? []).reduce((total, h) => total + (h.key?.length ?? 0) + (h.value?.length ?? 0), (r.key?.length ?? 0) + (r.value?.length ?? 0));
}

/** @param {bigint} n @param {bigint} min @param {bigint} max */
function clamp(n, min, max) {
  return n < min ? min : n > max ? max : n;
}
