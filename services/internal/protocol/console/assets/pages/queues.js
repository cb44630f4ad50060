// @ts-check
// Work queues: the list, the queues of one stream, and one queue.

import { call, hasCode } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog } from "../lib/form.js";
import { count } from "../lib/format.js";
import { readersOf, total } from "../lib/progress.js";
import { unlessHidden } from "../lib/rights.js";
import { go, href } from "../lib/router.js";
import { scannedTable } from "../lib/scan.js";
import { table } from "../lib/table.js";
import { badge, button, command, describe, empty, header, load, toast } from "../lib/ui.js";
import { deadLetters } from "./dead-letters.js";
import { jobCard } from "./job.js";
import { jobList } from "./job-list.js";
import { configurePush, pushCard } from "./push.js";
import { createButton, editSettings } from "./queue-settings.js";
import { condition, oldestReady, progress, retrying, workerCount } from "./queue-status.js";

/** @typedef {import("../lib/router.js").Page} Page */
/** @typedef {{stream: string, group: string, incarnation?: string}} Queue The fields that name a queue in a request. */

const every = 5000;

/** @type {import("../lib/table.js").Column<any>[]} */
const columns = [
  { title: "Queue", cell: (q) => (q.error ? h("span", { class: "wrap" }, badge("unknown", "warn"), " ", q.error)
    : h("a", { href: href("queues", { stream: q.stream, group: q.group }), "data-stream": q.stream }, q.group)) },
  { title: "Stream", optional: true, cell: (q) => h("a", { class: "wrap", href: href("streams", { stream: q.stream }) }, q.stream) },
  { title: "Backlog", numeric: true, cell: (q) => !q.error && count(total(q.parts, "backlog")) },
  { title: "Ready", numeric: true, optional: true, cell: (q) => !q.error && count(total(q.parts, "ready")) },
  { title: "Oldest ready", numeric: true, optional: true, cell: (q) => !q.error && oldestReady(q) },
  { title: "Running", numeric: true, optional: true, cell: (q) => !q.error && count(total(q.parts, "leased")) },
  { title: "Retrying", numeric: true, cell: (q) => !q.error && retrying(q) },
  { title: "Workers", numeric: true, optional: true, cell: (q) => !q.error && workerCount(q) },
  { title: "State", optional: true, cell: (q) => !q.error && condition(q) },
  { title: "Dead letters", numeric: true, cell: (q) => !q.error && (q.deadLetters ? badge(count(q.deadLetters), "bad") : 0) },
];

/** @param {Page} page */
export default function (page) {
  const [stream, group] = [page.params.get("stream"), page.params.get("group")];
  if (!stream) return showAll(page);
  return group ? showQueue(page, { stream, group }) : showQueuesOfStream(page, stream);
}

/** @param {Page} page */
function showAll(page) {
  fill(page.root,
    header("Queues", { summary: "A queue hands single records of a stream to any number of workers.", actions: createButton("") }),
    scannedTable(page, {
      section: "queues", label: "Queues", columns, method: "ListingService/ListQueueStreams", batch: 10,
      none: unlessHidden("queues", empty("No queues", "Create one here, or start a worker, which creates its queue.", command("varve queue work STREAM --group NAME --exec COMMAND"))),
      // One stream that cannot be read must not hide the queues of the others.
      examine: (name) => queuesOf(name, page.signal).catch((error) =>
        (hasCode(error, "permission_denied", "not_found") ? [] : [{ stream: name, error: describe(error) }])),
    }));
}

/** @param {Page} page @param {string} name */
async function showQueuesOfStream({ root, signal }, name) {
  const stream = (await call("CatalogService/GetStream", { stream: name }, signal)).stream.name;
  fill(root,
    header(`Queues of ${stream}`, { parent: ["Queues", href("queues")], actions: createButton(stream) }),
    load(signal, async () => table("Queues", columns, await queuesOf(stream, signal),
      unlessHidden("queues", empty("This stream has no queue", command(`varve queue work ${stream} --group NAME --exec COMMAND`)))), { every }));
}

/** A queue has a position in every shard, so the first one is enough. @param {string} stream @param {AbortSignal} signal */
async function queuesOf(stream, signal) {
  const names = await readersOf(stream, 1, "queue", signal);
  return Promise.all(names.map((group) => describeQueue({ stream, group }, signal)));
}

/** Returns a queue's state. Its parts are the shards and the redriven letters. @param {Queue} queue @param {AbortSignal} signal */
async function describeQueue(queue, signal) {
  const state = await call("QueueService/DescribeQueue", queue, signal);
  return { ...queue, ...state, parts: [...state.shards, state.redriven ?? {}] };
}

/** @param {Page} page @param {Queue} name */
async function showQueue(page, name) {
  const { root, signal } = page;
  let state = await describeQueue(name, signal);
  // The actions must not reach a new stream of the same name.
  const queue = { ...name, incarnation: state.incarnation };
  let fresh = true;
  const pause = button("Pause", async () => {
    await call("QueueService/ConfigureQueue", { ...queue, settings: { paused: !state.settings.paused } });
    await summary.refresh();
  });
  const setUpPush = button("Set up push", () => configurePush(queue).then(summary.refresh));
  /** @type {ReturnType<typeof load>} */
  const summary = load(signal, async () => {
    if (!fresh) state = await describeQueue(queue, signal);
    fresh = false;
    const push = state.hasPush && await pushCard(queue, signal, () => summary.refresh());
    fill(pause, state.settings.paused ? "Resume" : "Pause");
    setUpPush.hidden = Boolean(state.hasPush);
    return progress(state, push);
  }, { every });
  const jobs = jobList(page, queue, () => state.parts, summary.refresh);
  fill(root,
    header(queue.group, {
      parent: ["Queues", href("queues")],
      summary: h("span", { class: "wrap" }, "A queue of ", h("a", { href: href("streams", { stream: queue.stream }) }, queue.stream)),
      actions: [
        button("Edit settings", async () => (await editSettings(queue, state.settings)) && summary.refresh()),
        setUpPush,
        pause,
        button("Delete queue", () => deleteQueue(queue), { kind: "danger" }),
      ],
    }),
    summary,
    jobs,
    jobCard(queue, summary.refresh),
    deadLetters(queue, signal, summary.refresh));
}

/** @param {Queue} queue */
async function deleteQueue(queue) {
  const deleted = await confirmDialog({
    title: "Delete queue",
    message: "This deletes the queue's progress and its dead letters. The records stay. Running workers stop, and a later one creates a new queue.",
    action: "Delete", typed: queue.group,
    submit: () => call("QueueService/DeleteQueue", queue),
  });
  if (!deleted) return;
  toast(`Deleted the queue ${queue.group}.`);
  go("queues");
}
