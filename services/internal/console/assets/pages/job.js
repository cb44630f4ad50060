// @ts-check
// Looks up and cancels one job of a queue.

import { call } from "../lib/api.js";
import { visible } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog, formDialog } from "../lib/form.js";
import { count, parseCount, time } from "../lib/format.js";
import { href } from "../lib/router.js";
import { button, card, facts, toast } from "../lib/ui.js";

/** @typedef {{shard: string, offset: string}} Position */

const stateOf = (/** @type {any} */ job) => String(job.state).replace("JOB_STATE_", "").toLowerCase();

/**
 * Returns the card that shows the job at a position.
 * @param {import("./queues.js").Queue} queue
 * @param {() => Promise<void>} changed Called after a cancellation.
 */
export function jobCard(queue, changed) {
  const body = h("div", { class: "stack" }, h("p", { class: "muted" }, "Find a job by the shard and the offset that its append returned."));

  /** @param {"GetJob" | "CancelJob"} method @param {Position} position */
  async function show(method, position) {
    const { job } = await call(`JobService/${method}`, { ...queue, ...position });
    fill(body,
      facts([
        ["Record", h("a", { href: href("streams", { stream: queue.stream, ...position }) }, `shard ${position.shard}, offset ${count(position.offset)}`)],
        ["Job state", stateOf(job) + (job.redriven ? " (redriven)" : "")],
        job.failures && ["Failed attempts", job.failures], job.dueTime && ["Due", time(job.dueTime)],
        job.startTime && ["Started", time(job.startTime)], job.deadLetterId && ["Dead letter", job.deadLetterId],
      ]),
      job.reason && h("pre", { class: "value", tabindex: 0 }, visible(job.reason)),
      h("div", { class: "actions" },
        button("Refresh job", () => show("GetJob", position), { kind: "small" }),
        ["waiting", "delayed", "retrying"].includes(stateOf(job)) && button("Cancel job", () => cancel(position), { kind: "small danger" })));
    return stateOf(job);
  }

  /** @param {Position} position @returns {Promise<boolean>} */
  const cancel = (position) => confirmDialog({
    title: "Cancel job", message: "This queue will not deliver the job. Its record stays in the stream.", action: "Cancel the job",
    async submit() {
      const state = await show("CancelJob", position);
      if (state !== "cancelled") toast(`The job was not cancelled, because it is ${state}.`, "bad");
      await changed();
    },
  });

  return card("Job", body, button("Find job", () => formDialog({
    title: "Find job", action: "Find",
    fields: [
      { name: "shard", label: "Shard", half: true, value: "0", required: true, parse: parseCount },
      { name: "offset", label: "Offset", half: true, required: true, parse: parseCount },
    ],
    submit: ({ shard, offset }) => show("GetJob", { shard, offset }),
  }), { kind: "small" }));
}
