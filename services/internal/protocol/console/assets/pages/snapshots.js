// @ts-check
// Snapshots of the cluster.

import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog, showDialog } from "../lib/form.js";
import { absent, count, plural, time } from "../lib/format.js";
import { table } from "../lib/table.js";
import { badge, button, command, empty, facts, header, load, toast, when } from "../lib/ui.js";

/** @type {Record<string, [label: string, tone: import("../lib/ui.js").Tone] | undefined>} */
const states = { taking: ["In progress", "info"], kept: ["Complete", "good"], leaving: ["Being deleted", "warn"], gone: ["Deleted", "plain"],
  failed: ["Failed", "warn"] };

/** @param {import("../lib/router.js").Page} page */
export default function ({ root, signal }) {
  async function create() {
    const { snapshot } = await call("ClusterService/CreateSnapshot");
    toast(`Started snapshot ${snapshot.id}.`);
    await list.refresh();
  }

  const remove = (/** @type {string} */ id) => confirmDialog({
    title: `Delete snapshot ${id}`,
    message: "It can no longer be restored, and the records that only it keeps are removed from the bucket.",
    action: "Delete",
    async submit() {
      await call("ClusterService/DeleteSnapshot", { snapshot: id });
      toast(`Deleted snapshot ${id}.`);
      await list.refresh();
    },
  });

  const list = load(signal, async () => {
    const { snapshots = [] } = await call("ClusterService/ListSnapshots", {}, signal);
    return table("Snapshots", [
      { title: "Id", cell: (/** @type {any} */ s) => h("code", { class: "id" }, s.id) },
      { title: "State", cell: (s) => [badge(states[s.state]?.[0] ?? s.state, states[s.state]?.[1]), s.missing && badge(`${plural(s.missing, "shard")} behind`, "warn"),
        s.notAtomic && badge("Not atomic", "warn"), s.failure && h("p", {}, s.failure)] },
      { title: "Started", optional: true, cell: (s) => when(s.createTime) },
      { title: "Kind", optional: true, cell: (s) => (s.scheduled ? "Scheduled" : "Manual") },
      { title: "Streams", numeric: true, optional: true, cell: (s) => (s.state === "taking" ? absent : count(s.streams ?? 0)) },
      { title: "Shards", numeric: true, optional: true, cell: (s) => (s.state === "taking" ? absent : count(s.shards ?? 0)) },
      { title: "Actions", actions: true, cell: (s) => s.state === "kept" && [
        button("Details", () => showDetails(s.id), { kind: "small", name: `Details of snapshot ${s.id}` }),
        button("Delete", () => remove(s.id), { kind: "small danger", name: `Delete snapshot ${s.id}` }),
      ] },
    ], snapshots.reverse(), empty("No snapshots", "Take one now. The server also takes them on the schedule that --snapshot-every sets."));
  }, { every: 2000 });

  fill(root,
    header("Snapshots", {
      summary: "A snapshot records the whole cluster in the bucket, so that you can restore it or bring back a deleted stream.",
      actions: button("Take snapshot", create, { kind: "primary", single: true }),
    }),
    list);
}

/** @param {string} id */
async function showDetails(id) {
  const [snapshot] = (await call("ClusterService/ListSnapshots", { snapshot: id })).snapshots;
  const example = (/** @type {string} */ title, /** @type {string} */ text) => h("div", {}, h("h3", {}, title), command(text));
  await showDialog(`Snapshot ${id}`, [
    facts([["Started", time(snapshot.createTime)], ["Streams", count(snapshot.streams ?? 0)], ["Shards", count(snapshot.shards ?? 0)]]),
    snapshot.missingShards && [
      h("p", {}, `The snapshot may lack the newest records of ${plural(snapshot.missing, "shard")}.`),
      table("Shards that are behind", [
        { title: "Stream", cell: (/** @type {any} */ m) => m.stream },
        { title: "Shard", numeric: true, cell: (m) => m.shard ?? 0 },
        { title: "Reason", cell: (m) => m.reason },
      ], snapshot.missingShards),
    ],
    example("Bring back a deleted stream", `varve stream undelete STREAM --snapshot ${id}`),
    example("Restore the cluster", `varve restore --config varve.yaml --snapshot ${id}`),
  ]);
}
