// @ts-check
// The dialogs that create a queue and change its settings.

import { callAsking } from "../lib/confirm.js";
import { formDialog } from "../lib/form.js";
import { exactDuration, parseCount, parseDuration } from "../lib/format.js";
import { go } from "../lib/router.js";
import { button } from "../lib/ui.js";

/** @typedef {import("./queues.js").Queue} Queue */

/** What a request sends for a field that the user has emptied: the setting of a new queue. @type {Record<string, unknown>} */
const defaults = {
  lease: "30s", maxAttempts: 10, maxUnfinished: 10000, jobTimeout: "0s", retryDelay: "0s", maxRetryDelay: "0s", rateLimit: 0, outageGrace: "900s",
};

/** @param {string} text */
function parseRate(text) {
  if (!/^\d{1,9}(\.\d+)?$/.test(text.trim())) throw new Error("Enter a number such as 100 or 0.5.");
  return Number(text);
}

/** @param {any} [settings] @returns {import("../lib/form.js").Field[]} */
function settingsFields(settings = {}) {
  return [
    { name: "lease", label: "Lease", half: true, placeholder: "30s", value: exactDuration(settings.lease), parse: parseDuration, hint: "How long to wait for a silent worker." },
    { name: "maxAttempts", label: "Attempts", half: true, placeholder: "10", value: String(settings.maxAttempts ?? ""), parse: parseCount, hint: "Then a record becomes a dead letter." },
    { name: "maxUnfinished", label: "Unfinished records per shard", half: true, placeholder: "10000", value: String(settings.maxUnfinished ?? ""), parse: parseCount, hint: "At this limit new records wait." },
    { name: "jobTimeout", label: "Job timeout", half: true, placeholder: "none", value: exactDuration(settings.jobTimeout), parse: parseDuration, hint: "The longest time for one attempt. 0s removes the limit." },
    { name: "retryDelay", label: "Retry delay", half: true, placeholder: "250ms to 20m", value: exactDuration(settings.retryDelay), parse: parseDuration, hint: "It doubles with each failure. 0s removes it." },
    { name: "maxRetryDelay", label: "Longest retry delay", half: true, value: exactDuration(settings.maxRetryDelay), parse: parseDuration, hint: "0s means 256 times the retry delay." },
    { name: "rateLimit", label: "Rate limit", half: true, placeholder: "none", value: String(settings.rateLimit ?? ""), parse: parseRate, hint: "Deliveries a second. 0 removes the limit." },
    { name: "outageGrace", label: "Outage grace period", half: true, placeholder: "15m", value: exactDuration(settings.outageGrace), parse: parseDuration, hint: "How long to probe when all jobs fail. 0s turns that off." },
    { name: "ordered", label: "Order by key", type: "checkbox", value: Boolean(settings.ordered), hint: "The jobs of one key run one at a time and in order." },
    { name: "expireJobs", label: "Let unfinished jobs expire", type: "checkbox", value: Boolean(settings.expireJobs), hint: "Otherwise retention, compaction and the stream's expiry wait for this queue." },
  ];
}

/** @param {string} [filter] @returns {import("../lib/form.js").Field} */
function filterField(filter = "") {
  return {
    name: "filter", label: "Filter", placeholder: "none", value: filter, parse: (text) => text.trim(),
    hint: "Deliver only the records whose headers match, such as role=user or role!=agent,!draft. The others count as done.",
  };
}

/** @param {string} stream */
export function createButton(stream) {
  return button("Create queue", () => formDialog({
    title: "Create queue",
    intro: "The queue starts at the stream's first record.",
    fields: [
      { name: "stream", label: "Stream", value: stream, placeholder: "namespace/name", required: true },
      { name: "group", label: "Name", required: true },
    ],
    advanced: [...settingsFields(), filterField()],
    action: "Create",
    async submit({ stream, group, ordered, expireJobs, filter, ...settings }) {
      await configure({ stream, group }, { ...settings, ordered: ordered || undefined, expireJobs: expireJobs || undefined, filter: filter || undefined }, "CONFIGURE_MODE_CREATE");
      go("queues", { stream, group });
    },
  }), { kind: "primary" });
}

/** Sends only the fields that the user has changed, because another client may have set the others since. @param {Queue} queue @param {any} current */
export function editSettings(queue, current) {
  const unchanged = Symbol("unchanged");
  const fields = settingsFields(current).map((f) => ({ ...f, parse: (/** @type {string} */ text) => (text === f.value ? unchanged : f.parse?.(text)) }));
  /** @param {Record<string, unknown>} values An empty field is undefined. */
  const changes = (values) => Object.fromEntries(fields
    .filter((f) => f.name in defaults && values[f.name] !== unchanged && (values[f.name] !== undefined || f.value !== ""))
    .map((f) => [f.name, values[f.name] ?? defaults[f.name]]));
  return formDialog({
    title: "Edit settings", intro: "The settings apply to all workers of the queue. An empty field restores the default.", fields: [...fields, filterField(current.filter)], action: "Save",
    submit: ({ ordered, expireJobs, filter = "", ...settings }) => configure(queue, {
      ...changes(settings),
      ordered: ordered === Boolean(current.ordered) ? undefined : ordered,
      expireJobs: expireJobs === Boolean(current.expireJobs) ? undefined : expireJobs,
      filter: filter === (current.filter ?? "") ? undefined : filter, // "" removes it.
    }),
  });
}

/** @param {Queue} queue @param {Record<string, unknown>} settings @param {string} [mode] */
async function configure(queue, settings, mode) {
  await callAsking("QueueService/ConfigureQueue", { ...queue, settings, mode });
}
