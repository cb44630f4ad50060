// @ts-check
// The dead letters of one queue.

import { call } from "../lib/api.js";
import { preview, view, visible } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { confirmDialog, formDialog, showDialog } from "../lib/form.js";
import { absent, count, headline, plural, time } from "../lib/format.js";
import { href } from "../lib/router.js";
import { pagedTable, table } from "../lib/table.js";
import { button, card, empty, facts, notice, toast, when } from "../lib/ui.js";

/**
 * Returns the card that lists, redrives and discards a queue's dead letters.
 * @param {import("./queues.js").Queue} queue
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} changed Called after letters were redriven or discarded.
 */
export function deadLetters(queue, signal, changed) {
  /** @param {"Redrive" | "Discard"} verb @param {{ids: string[]} | {all: true}} selection */
  async function resolve(verb, selection) {
    const response = await call(`QueueService/${verb}DeadLetters`, { ...queue, ...selection });
    toast(verb === "Redrive" ? `Returned ${plural(response.count, "dead letter")} to the queue.` : `Discarded ${plural(response.count, "dead letter")}.`);
    await Promise.all([list.refresh(), changed()]);
  }

  /** @param {string} message @param {{ids: string[]} | {all: true}} selection */
  const discard = (message, selection) => confirmDialog({ title: "Discard dead letters", message, action: "Discard", submit: () => resolve("Discard", selection) });
  const redriveAll = () => formDialog({
    title: "Redrive dead letters", intro: "All dead letters return to this queue, and each begins again with its first attempt.", action: "Redrive",
    submit: () => resolve("Redrive", { all: true }),
  });

  const list = pagedTable(signal, {
    label: "Dead letters",
    none: empty("No dead letters", "A record becomes one when a worker rejects it, or when it has no attempts left."),
    async fetch(token) {
      const { letters = [], nextId } = await call("QueueService/ListDeadLetters", { ...queue, fromId: token || "0", maxLetters: 25 }, signal);
      return { rows: letters.map((/** @type {any} */ l) => ({ id: "0", shard: 0, attempts: 0, record: {}, ...l })), next: nextId };
    },
    columns: [
      { title: "Id", cell: (/** @type {any} */ l) => l.id },
      { title: "Value", cell: (l) => h("div", { class: "elastic" }, l.omitted ? h("span", { class: "muted" }, "not kept") : preview(l.record.value)) },
      { title: "Reason", optional: true, cell: (l) => h("div", { class: "elastic" }, h("span", { class: "preview" }, visible(headline(l.reason ?? absent)))) },
      { title: "Attempts", numeric: true, optional: true, cell: (l) => l.attempts },
      { title: "Failed", optional: true, cell: (l) => when(l.deadTime) },
      { title: "Actions", actions: true, cell: (l) => [
        button("View", () => showLetter(queue.stream, l), { kind: "small", name: `View letter ${l.id}` }),
        button("Redrive", () => resolve("Redrive", { ids: [l.id] }), { kind: "small", name: `Redrive letter ${l.id}`, single: true }),
        button("Discard", () => discard(`This deletes letter ${l.id}. Its record is not delivered again.`, { ids: [l.id] }), { kind: "small danger", name: `Discard letter ${l.id}` }),
      ] },
    ],
    every: 5000,
  });
  return card("Dead letters", list, [
    button("Redrive all", redriveAll, { kind: "small" }),
    button("Discard all", () => discard("This deletes all dead letters of the queue. Their records are not delivered again.", { all: true }), { kind: "small danger" }),
  ]);
}

/** @param {string} stream @param {any} letter */
function showLetter(stream, { id, record, shard, attempts, reason, deadTime, omitted }) {
  const offset = record.offset ?? 0;
  const part = (/** @type {string} */ title, /** @type {import("../lib/dom.js").Child} */ body) => h("div", {}, h("h3", {}, title), body);
  return showDialog(`Dead letter ${id}`, [
    facts([
      ["Record", h("a", { href: href("streams", { stream, shard, offset }) }, `shard ${shard}, offset ${count(offset)}`)],
      ["Appended", time(record.appendTime)], ["Failed", time(deadTime)], ["Attempts", attempts],
    ]),
    reason && part("Reason", h("pre", { class: "value", tabindex: 0 }, visible(reason))),
    omitted ? notice("warn", "The record was too large to copy, and the stream no longer has it.") : [
      part("Key", view(record.key)),
      part("Value", view(record.value)),
      record.headers && table("Headers", [
        { title: "Header", cell: (/** @type {any} */ header) => h("code", { class: "wrap" }, visible(header.key ?? "")) },
        { title: "Value", cell: (header) => view(header.value) },
      ], record.headers.slice(0, 1000)),
    ],
  ]);
}
