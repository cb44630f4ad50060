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

export const stateOf = (/** @type {any} */ job) => String(job.state).replace("JOB_STATE_", "").toLowerCase();

export const canCancel = (/** @type {any} */ job) => ["waiting", "delayed", "retrying", "blocked"].includes(stateOf(job));

/**
 * Asks, and then cancels a job.
 * @param {import("./queues.js").Queue} queue
 * @param {Position} position
 * @param {(job: any) => Promise<void>} done Called with the job's state, also if the call came too late.
 */
export function confirmCancel(queue, position, done) {
  return confirmDialog({
    title: "Cancel job", action: "Cancel the job",
    message: `This queue will not deliver the job at shard ${position.shard}, offset ${count(position.offset)}. Its record stays in the stream.`,
    async submit() {
      const { job } = await call("JobService/CancelJob", { ...queue, ...position });
      if (stateOf(job) !== "cancelled") toast(`The job was not cancelled, because it is ${stateOf(job)}.`, "bad");
      await done(job);
    },
  });
}

/**
 * Returns the card that shows the job at a position.
 * @param {import("./queues.js").Queue} queue
 * @param {() => Promise<void>} changed Called after a cancellation.
 */
export function jobCard(queue, changed) {
  const body = h("div", { class: "stack" }, h("p", { class: "muted" }, "Find a job by the shard and the offset that its append returned."));

  /** @param {Position} position */
  async function find(position) {
    show(position, (await call("JobService/GetJob", { ...queue, ...position })).job);
  }

  /** @param {Position} position */
  function cancel(position) {
    return confirmCancel(queue, position, (job) => {
      show(position, job);
      return changed();
    });
  }

  /** @param {Position} position @param {any} job */
  function show(position, job) {
    fill(body,
      facts([
        ["Record", h("a", { href: href("streams", { stream: queue.stream, ...position }) }, `shard ${position.shard}, offset ${count(position.offset)}`)],
        ["Job state", stateOf(job) + (job.redriven ? " (redriven)" : "")],
        job.failures && ["Failed attempts", job.failures], job.dueTime && ["Due", time(job.dueTime)],
        job.startTime && ["Started", time(job.startTime)], job.deadLetterId && ["Dead letter", job.deadLetterId],
      ]),
      job.reason && h("pre", { class: "value", tabindex: 0 }, visible(job.reason)),
      h("div", { class: "actions" },
        button("Refresh job", () => find(position), { kind: "small" }),
        canCancel(job) && button("Cancel job", () => cancel(position), { kind: "small danger" })));
  }

  return card("Job", body, button("Find job", () => formDialog({
    title: "Find job", action: "Find",
    fields: [
      { name: "shard", label: "Shard", half: true, value: "0", required: true, parse: parseCount },
      { name: "offset", label: "Offset", half: true, required: true, parse: parseCount },
    ],
    submit: ({ shard, offset }) => find({ shard, offset }),
  }), { kind: "small" }));
}
