// @ts-check
// The brokers, the replicas that they hold, the members of the catalog, and the background jobs.

import { call } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { field, formDialog } from "../lib/form.js";
import { absent, count, plural, sentence, size } from "../lib/format.js";
import { total } from "../lib/progress.js";
import { href, remember } from "../lib/router.js";
import { table } from "../lib/table.js";
import { badge, button, card, empty, figures, header, load, notice, toast } from "../lib/ui.js";
import { backgroundJobs } from "./background.js";

/** @typedef {import("../lib/router.js").Page} Page */

const every = 10_000;

/** @param {Page} page */
export default async function ({ root, params, signal }) {
  // A token without the verb "cluster" gets one refusal, not one in each part. This call also works while the catalog has stopped.
  await call("ClusterService/ListCatalogMembers", {}, signal);
  const brokers = load(signal, async () => {
    const response = await call("ClusterService/ListBrokers", { countShards: true }, signal);
    return brokerList(response.brokers ?? [], () => brokers.refresh());
  }, { every });
  fill(root,
    header("Brokers", { summary: "Each shard has replicas on several brokers, and one of them leads it." }),
    brokers,
    card("Shards with a problem", load(signal, async () => problems(await call("HealthService/GetClusterHealth", {}, signal)), { every })),
    card("Replicas of a stream", replicaLookup(params.get("stream") ?? "", signal)),
    card("Catalog members", load(signal, async () => catalog(await call("ClusterService/ListCatalogMembers", {}, signal)), { every })),
    card("Background jobs", load(signal, async () => backgroundJobs(await call("BackgroundService/ListBackgroundJobs", {}, signal)), { every })));
}

/** @param {any[]} brokers @param {() => Promise<void>} changed */
function brokerList(brokers, changed) {
  const running = brokers.filter((b) => b.registered);
  return [
    figures([
      ["Brokers up", `${running.length} of ${brokers.length}`], ["Zones", new Set(running.flatMap((b) => b.zone ?? [])).size || absent],
      ["Leaders", count(total(brokers, "leads"))], ["Replicas", count(total(brokers, "holds")), "Hibernating shards have none."],
    ]),
    table("Brokers", [
      { title: "Broker", cell: (/** @type {any} */ b) => h("div", { class: "badges" }, h("strong", {}, b.id), b.controller && badge("Controller", "info")) },
      { title: "State", cell: brokerState },
      { title: "Zone", optional: true, cell: (b) => h("span", { class: "wrap" }, b.zone ?? absent) },
      { title: "Address", optional: true, cell: (b) => h("code", { class: "wrap" }, b.addresses?.[0] ?? absent) },
      { title: "Version", optional: true, cell: (b) => h("span", { class: "preview short" }, b.version ?? absent) },
      { title: "Leaders", numeric: true, optional: true, cell: (b) => count(b.leads) },
      { title: "Replicas", numeric: true, cell: (b) => count(b.holds) },
      { title: "Actions", actions: true, cell: (b) => b.registered && drainButton(b, changed) },
    ], brokers),
  ];
}

/** @param {any} broker */
function brokerState({ registered, draining, demotion }) {
  if (!registered) return badge("Down", "bad");
  if (!demotion) return draining ? badge("Draining", "warn") : badge("Up", "good");
  const why = `${demotion.part} ${demotion.state}${demotion.detail ? `: ${demotion.detail}` : ""}`;
  return h("span", { class: "wrap" }, draining && badge("Draining", "warn"), " ", badge("Demoted", "warn"), " ", sentence(why));
}

/** @param {any} broker @param {() => Promise<void>} changed */
function drainButton({ id, draining = false }, changed) {
  async function submit() {
    await call("ClusterService/DrainBroker", { broker: id, undo: draining });
    toast(draining ? `${id} is back in service.` : `${id} is draining.`);
    await changed();
  }
  if (draining) return button("Undo drain", submit, { kind: "small", name: `Undo drain of ${id}` });
  return button("Drain", () => formDialog({
    title: `Drain ${id}`, action: "Drain", submit,
    intro: "The broker hands over the shards that it leads, and then its replicas, as far as other brokers can take them. This lasts until you undo it or restart the broker.",
  }), { kind: "small", name: `Drain ${id}` });
}

/** @param {any} health */
function problems({ shards = [], more, healthyShards, rebalancing }) {
  return [
    rebalancing && notice("info", `Rebalancing: ${plural(rebalancing.replicas, "replica")} and ${plural(rebalancing.leaders, "leader")} are still to move. `,
      rebalancing.paused && sentence(rebalancing.paused)),
    table("Shards with a problem", [
      { title: "Stream", cell: (/** @type {any} */ s) => h("a", { href: href("brokers", { stream: s.shard.stream }) }, s.shard.stream) },
      { title: "Shard", numeric: true, cell: (s) => s.shard.shard ?? 0 },
      { title: "Problem", cell: (s) => [s.offline && badge("Offline", "bad"), s.underReplicated && badge("Under-replicated", "warn"), s.unarchivable && badge("Not archived", "warn")] },
      { title: "Cause", cell: (s) => h("div", { class: "lines" }, s.reasons?.map((/** @type {string} */ reason) => h("span", {}, sentence(reason)))) },
    ], shards, h("p", { class: "muted" }, `None. Healthy shards: ${count(healthyShards ?? 0)}.`)),
    more && h("p", { class: "muted" }, `These are the first ${shards.length}.`),
  ];
}

/** @param {string} first The stream to show at first. @param {AbortSignal} signal */
function replicaLookup(first, signal) {
  const name = field({ name: "stream", label: "Stream", value: first, placeholder: "namespace/name" });
  const result = h("div", { class: "stack" });
  const show = (/** @type {string | undefined} */ stream) => fill(result, stream && load(signal, () => replicas(stream, signal)));
  show(first);
  return [h("form", { class: "toolbar lookup", onsubmit: (event) => {
    event.preventDefault();
    const stream = name.read()?.trim();
    remember("brokers", { stream });
    show(stream);
  } }, name, h("button", { type: "submit" }, "Show replicas")), result];
}

/** @param {string} stream @param {AbortSignal} signal */
async function replicas(stream, signal) {
  const describe = (/** @type {number} */ shard) => call("ClusterService/DescribeShard", { stream, shard }, signal).then((d) => ({ ...d, shard }));
  const { shards } = (await call("CatalogService/GetStream", { stream }, signal)).stream;
  const rows = await Promise.all(Array.from({ length: shards }, (_, shard) => describe(shard)));
  return table("Replicas", [
    { title: "Shard", cell: (s) => s.shard },
    { title: "Leader", cell: (s) => h("span", { class: "id" }, s.leader?.broker ?? absent) },
    { title: "Replicas", cell: ({ state, members = [], missing = [] }) => {
      if (state !== "served") return h("span", { class: "muted" }, state === "hibernating" ? "None: the shard is hibernating." : "None: the shard has not been used.");
      return h("div", { class: "badges" }, members.map((/** @type {any} */ { broker }) => {
        const reason = missing.find((/** @type {any} */ m) => m.member.broker === broker)?.reason;
        return reason ? h("span", { class: "wrap" }, badge(broker, "bad"), " ", reason) : badge(broker, "good");
      }));
    } },
    { title: "Epoch", numeric: true, optional: true, cell: (s) => count(s.epoch ?? 0) },
  ], rows);
}

/** @param {any} response */
function catalog({ members = [], spare = 0, stopped }) {
  const state = (/** @type {any} */ m) => (m.trouble ? h("span", { class: "wrap" }, badge("Unhealthy", "bad"), " ", m.trouble) : m.joining ? badge("Joining", "warn") : badge("Healthy", "good"));
  return [
    stopped ? notice("bad", "The catalog has stopped, because too few of its members are healthy. Start the others.")
      : h("p", { class: "muted" }, spare > 0 ? `The catalog keeps working if it loses ${plural(spare, "member")}.` : "The catalog stops if it loses a member."),
    table("Catalog members", [
      { title: "Member", cell: (/** @type {any} */ m) => h("div", { class: "badges" }, h("strong", {}, m.name ?? "not started"), m.leader && badge("Leader", "info")) },
      { title: "State", cell: state },
      { title: "Peer address", optional: true, cell: (m) => h("code", { class: "wrap" }, m.peer ?? absent) },
      { title: "Size", numeric: true, cell: (m) => size(m.bytes) },
    ], members, empty("The catalog reports no members")),
  ];
}
