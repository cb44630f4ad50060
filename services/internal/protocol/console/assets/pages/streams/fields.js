// @ts-check
// The settings of a stream, for showing and for editing.

import { count, exactDuration, exactSize, parseCount, parseDuration, parseSize, plural, size } from "../../lib/format.js";

/** @typedef {import("./stats.js").Settings} Settings */

/** The text for a retention that has no limit and inherits none. */
const unlimited = "unlimited";

const kinds = {
  size: { text: exactSize, parse: parseSize, zero: "0" },
  duration: { text: exactDuration, parse: parseDuration, zero: "0s" },
  count: { text: (/** @type {string | undefined} */ n) => (n === undefined ? "" : count(n)), parse: parseCount, zero: "0" },
};

/** @type {{name: string, label: string, kind: keyof kinds, hint: string, compacted?: boolean, ifSet?: boolean, unlimited?: string}[]} */
const all = [
  { name: "retentionAge", label: "Retention age", kind: "duration", hint: "Older records are deleted.", unlimited: "unlimitedAge" },
  { name: "retentionBytes", label: "Retention size", kind: "size", hint: "A larger shard loses its oldest records.", unlimited: "unlimitedBytes" },
  { name: "retentionRecords", label: "Retention records", kind: "count", hint: "A longer shard loses its oldest records." },
  { name: "maxRecordBytes", label: "Largest record", kind: "size", hint: "Larger values are refused." },
  { name: "maxBatchBytes", label: "Largest Kafka batch", kind: "size", hint: "Kafka clients call it max.message.bytes.", ifSet: true },
  { name: "segmentBytes", label: "Segment size", kind: "size", hint: "Records are uploaded at this size." },
  { name: "segmentAge", label: "Segment age", kind: "duration", hint: "Records are uploaded by this age." },
  { name: "producersMax", label: "Producers", kind: "count", hint: "Idempotent producers per shard." },
  { name: "compactionLag", label: "Compaction lag", kind: "duration", hint: "Younger records are never compacted.", compacted: true },
  { name: "maxCompactionLag", label: "Removal deadline", kind: "duration", hint: "A replaced value is removed within this time.", compacted: true, ifSet: true },
  { name: "deleteRetention", label: "Delete retention", kind: "duration", hint: "How long a null value is kept.", compacted: true },
  { name: "indexBytes", label: "Index size", kind: "size", hint: "Memory for the keys of each shard.", compacted: true },
];

/** Returns the settings that apply, as text. @param {Settings} [own] @param {Settings} [effective] */
export function describeSettings(own = {}, effective = {}) {
  return all.filter((s) => (effective.compact || !s.compacted) && (own[s.name] || !s.ifSet)).map((s) => {
    const text = (/** @type {string | undefined} */ value) => (value === kinds[s.kind].zero ? "" : kinds[s.kind].text(value));
    return { ...s, own: s.unlimited && own[s.unlimited] ? unlimited : text(own[s.name]),
      effective: text(effective[s.name]) || (s.name.startsWith("retention") ? unlimited : "") };
  });
}

/** @param {Settings} [own] @param {Settings} [effective] @returns {import("../../lib/form.js").Field[]} */
export function settingFields(own, effective) {
  return describeSettings(own, effective).map((s) => ({
    name: s.name, label: s.label, hint: s.hint, half: true, value: s.own,
    parse: (text) => (s.unlimited && text.trim() === unlimited ? unlimited : kinds[s.kind].parse(text)),
    placeholder: (effective && !s.own && s.effective) || "inherited",
  }));
}

/** Returns the settings that a form has changed. An emptied field removes its setting. @param {Record<string, any>} values @param {Settings} [own] */
export function changedSettings(values, own = {}) {
  return Object.fromEntries(all.filter((s) => s.name in values).flatMap((s) => {
    const { zero } = kinds[s.kind];
    const value = values[s.name] ?? zero;
    if (value === (s.unlimited && own[s.unlimited] ? unlimited : own[s.name] ?? zero)) return [];
    return [value === unlimited ? [s.unlimited, true] : [s.name, value]];
  }));
}

/** @param {Settings} [settings] */
export function retention({ retentionAge, retentionBytes, retentionRecords, compact } = {}) {
  const limits = [
    parseFloat(retentionAge) > 0 && exactDuration(retentionAge),
    retentionBytes > 0 && size(retentionBytes),
    retentionRecords > 0 && plural(retentionRecords, "record"),
  ];
  return limits.filter(Boolean).join(", ") || (compact ? "newest of each key" : "unlimited");
}

/** @param {string} text */
export function parseShards(text) {
  if (!/^\d+$/.test(text.trim()) || Number(text) < 1 || Number(text) > 256) throw new Error("Enter a number from 1 to 256.");
  return Number(text);
}
