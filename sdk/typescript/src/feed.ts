// The state of a feed, and the source of a copy.

import { timestampDate } from "@bufbuild/protobuf/wkt";
import type { DescribeFeedResponse } from "./gen/varve/v1/feed_pb.js";
import { withJson } from "./json.js";
import { type Position, type StoredRecord, toMs, toText } from "./records.js";

/** What a feed copies, what it has yet to copy, and what it has missed since its creation. */
export interface FeedInfo {
  patterns: string[];
  values: boolean;
  /** The number of source shards that are behind. */
  lagSources: bigint;
  lagRecords: bigint;
  lagAgeMs?: number;
  /** Why copying fails, if it does. */
  error: string;
  /** The records whose source was deleted or has expired before they were copied. */
  missedDeleted: bigint;
  /** The records that a trim, retention, compaction or a repair removed before they were copied. */
  missedRemoved: bigint;
  lastMissedSource: string;
  lastMissedTime?: Date;
  /** Not all brokers or sources were counted, so the figures may be too low. */
  partial: boolean;
}

export function feedInfo(r: DescribeFeedResponse): FeedInfo {
  const [feed, lag, missed] = [r.stream!.feed!, r.lag!, r.missed!];
  return withJson({
    patterns: feed.patterns, values: !feed.omitValues,
    lagSources: lag.sources, lagRecords: lag.records, lagAgeMs: lag.age && toMs(lag.age), error: lag.error,
    missedDeleted: missed.deleted, missedRemoved: missed.removed,
    lastMissedSource: missed.lastSource, lastMissedTime: missed.lastTime && timestampDate(missed.lastTime),
    partial: r.partial || lag.incomplete,
  });
}

/** The record that a feed has copied. */
export interface Source extends Required<Position> {
  stream: string;
  key: Uint8Array | null;
  /** Why the copy lacks the record's value and headers: "setting" or "size". */
  omitted?: string;
  /** It is true if an undelete has brought the record back, and otherwise absent. Queues skip such copies. */
  recovered?: boolean;
}

/** A request of fetch or of node:http, or any other object with HTTP headers. */
type PushRequest = { headers: { get(name: string): string | null } | Record<string, string | string[] | undefined> };
type Copy = Pick<StoredRecord, "key" | "headers">;

/** Unlike decodeURIComponent, it accepts bytes that are not UTF-8. */
function percentDecode(text = ""): Uint8Array {
  return Uint8Array.from(text.match(/%[\da-f]{2}|./gi) ?? [], (part) => (part.length > 1 ? parseInt(part.slice(1), 16) : part.charCodeAt(0)));
}

function pushedCopy({ headers }: PushRequest): Copy {
  const get = (name: string) => {
    const value: unknown = typeof headers.get === "function" ? headers.get(name) : Object.entries(headers).find(([n]) => n.toLowerCase() === name)?.[1];
    return [value].flat().join("");
  };
  const pairs = get("varve-headers").split("&").map((pair) => pair.split("="));
  return { key: percentDecode(get("varve-key")), headers: pairs.map(([name, value]) => [name, percentDecode(value)]) };
}

/**
 * Returns the source of a feed's record or job, or nothing if it is not a copy. For a push, pass the request.
 * Trust the result only for a feed: in other streams, a producer can set the same headers.
 */
export function sourceOf(copy: StoredRecord | PushRequest): Source | undefined {
  if (!copy?.headers) throw new TypeError("sourceOf needs a record or a request, which has the field headers");
  const { key, headers } = Array.isArray(copy.headers) ? (copy as Copy) : pushedCopy(copy as PushRequest);
  const part = (name: string) => headers.find(([header]) => header === `varve-source-${name}`)?.[1] ?? null;
  const numbers = ["shard", "offset", "incarnation", "lineage"].map((name) => toText(part(name)));
  if (!key?.length || !numbers.every((n) => /^\d{1,20}$/.test(n))) return undefined;
  const [shard, offset, incarnation, lineage] = numbers.map(BigInt);
  const source: Source = { stream: toText(key), shard: Number(shard), offset, incarnation, lineage, key: part("key"), omitted: toText(part("omitted")) || undefined };
  if (part("recovered")) source.recovered = true;
  return withJson(source);
}
