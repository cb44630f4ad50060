// @ts-check
// The figures of a stream. Asking for them wakes no shard.

import { call } from "../../lib/api.js";
import { plural, sentence, size } from "../../lib/format.js";
import { notice, when } from "../../lib/ui.js";

/** @typedef {Record<string, any>} Settings */
/** @typedef {{name: string, incarnation: string, shards: number, settings?: Settings, effective?: Settings, createTime: string, revision: string,
 *   contentType?: string, ttl?: string, expireTime?: string, closed?: boolean, copying?: boolean,
 *   feed?: {patterns: string[], omitValues?: boolean}}} Stream */
/** @typedef {{records?: string, bytes?: string, lastAppendTime?: string, unknownReason?: string}} Contents */
/** @typedef {{shard?: number, contents: Contents, firstOffset?: string, nextOffset?: string, hibernating?: boolean}} ShardStats */
/** @typedef {{stream: Stream, contents: Contents, shards: ShardStats[], holds?: string[]}} Stats */

/**
 * Returns the current figures of a stream. It fails if another stream has taken the name.
 * @param {Stream} stream
 * @param {AbortSignal} signal
 * @returns {Promise<Stats>}
 */
export async function refreshStats(stream, signal) {
  const { stats } = await call("StatsService/GetStreamStats", { stream: stream.name }, signal);
  if (stats.stream.incarnation !== stream.incarnation) throw new Error("This stream was deleted and created again. Reload the page to see the new one.");
  return stats;
}

/** Says what queues and feeds keep beyond its retention or expiry. @param {{holds?: string[]}} described A stream's figures or a queue's state. */
export function holdNotices({ holds = [] }) {
  return holds.map((hold) => notice("info", sentence(hold)));
}

/** @param {Stats} stats */
export function summary({ stream, contents }) {
  const parts = [plural(stream.shards, "shard"), contents.records && plural(contents.records, "record"), contents.bytes && size(contents.bytes)];
  return [parts.filter(Boolean).join(" · "), contents.lastAppendTime && [" · last append ", when(contents.lastAppendTime)]];
}
