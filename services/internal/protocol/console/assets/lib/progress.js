// @ts-check
// Finds the groups and queues of a stream. None of these calls wakes a shard.

import { call } from "./api.js";

/**
 * Returns the groups or the queues that have a position in the first shards of a stream.
 * @param {string} stream "namespace/name".
 * @param {number} shards How many shards to ask.
 * @param {"group" | "queue"} kind
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>} Their names within the namespace, sorted.
 */
export async function readersOf(stream, shards, kind, signal) {
  const lists = await Promise.all(Array.from({ length: shards }, (_, shard) => call("GroupService/ListPositions", { stream, shard }, signal)));
  /** @type {Map<string, number>} */
  const shardOf = new Map(lists.flatMap(({ positions = [] }, shard) => positions.map((/** @type {any} */ p) => [p.group, shard])));
  const names = await Promise.all([...shardOf].map(async ([name, shard]) => {
    const progress = await call("ConsumerService/GetProgress", { group: `${namespaceOf(stream)}/${name}`, stream, shards: [shard] }, signal);
    return Boolean(progress.shards[0].queue) === (kind === "queue") ? [name] : [];
  }));
  return names.flat().sort();
}

/** @param {string} name "namespace/name". */
export function namespaceOf(name) {
  return name.split("/")[0];
}

/** Adds up a 64-bit field of messages. @param {any[]} messages @param {string} field */
export function total(messages, field) {
  return messages.reduce((/** @type {bigint} */ sum, m) => sum + BigInt(m[field] ?? 0), 0n);
}
