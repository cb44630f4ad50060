// @ts-check
// Moves a group to another position in one stream.

import { call } from "../lib/api.js";
import { callAsking } from "../lib/confirm.js";
import { formDialog } from "../lib/form.js";
import { count, parseCount } from "../lib/format.js";
import { seek } from "./streams/reader.js";

/**
 * @param {string} group With its namespace.
 * @param {string[]} streams
 */
export function resetGroup(group, streams) {
  const closed = new AbortController();
  const { signal } = closed;
  return formDialog({
    title: "Reset position", action: "Reset", danger: true,
    intro: `The members of ${group} must have stopped. They will repeat or skip the records between the old and the new position.`,
    fields: [
      { name: "stream", label: "Stream", type: "select", required: true, options: streams.map((s) => [s, s]) },
      { name: "to", label: "Move to", type: "select", half: true, options: [["first", "The oldest record"], ["next", "The end"], ["time", "A time"], ["offset", "An offset"]] },
      { name: "shard", label: "Shard", half: true, placeholder: "all", parse: parseCount },
      { name: "time", label: "Time", type: "datetime-local", half: true, parse: (t) => new Date(t).toISOString() },
      { name: "offset", label: "Offset", half: true, parse: parseCount },
    ],
    async submit(values) {
      const { stats } = await call("StatsService/GetStreamStats", { stream: values.stream }, signal);
      const commits = [...await targets(stats, values, signal)].map(([shard, offset]) => ({ shard, offset: String(offset) }));
      signal.throwIfAborted();
      const { name, incarnation } = stats.stream;
      await callAsking("GroupService/CommitPositions", { stream: name, incarnation, group: group.slice(group.indexOf("/") + 1), rewind: true, commits });
    },
  }).finally(() => closed.abort(new Error("The reset was cancelled.")));
}

/**
 * Finds the new offset of every shard, before the group moves in any.
 * @param {import("./streams/stats.js").Stats} stats
 * @param {Record<string, any>} values
 * @param {AbortSignal} signal
 * @returns {Promise<import("./streams/reader.js").Position>}
 */
async function targets({ stream, shards }, values, signal) {
  for (const name of ["time", "offset"]) {
    if (values.to === name && values[name] === undefined) throw new Error(`Enter the ${name}.`);
    if (values.to !== name && values[name] !== undefined) throw new Error(`Clear the ${name}, or choose it under "Move to".`);
  }
  const chosen = shards.filter((s) => values.shard === undefined || Number(values.shard) === (s.shard ?? 0));
  if (chosen.length === 0) throw new Error(`The stream has no shard ${values.shard}.`);
  if (values.to === "offset" && chosen.length > 1) throw new Error("Each shard has its own offsets, so enter the shard too.");
  const ranges = chosen.map(({ shard = 0, firstOffset, nextOffset, contents }) => {
    if (!firstOffset || !nextOffset) throw new Error(`Shard ${shard} did not report: ${contents.unknownReason}`);
    return { shard, first: BigInt(firstOffset), next: BigInt(nextOffset) };
  });
  if (values.to === "time") return seek({ stream, signal }, ranges, values.time);
  return new Map(ranges.map(({ shard, first, next }) => {
    const offset = values.to === "first" ? first : values.to === "next" ? next : BigInt(values.offset);
    if (offset < first || offset > next) throw new Error(`The offset must be from ${count(first)} to ${count(next)}.`);
    return [shard, offset];
  }));
}
