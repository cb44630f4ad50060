// @ts-check
// Consumer groups, native and Kafka: the list, the groups of one stream, and one group.

import { call, hasCode } from "../lib/api.js";
import { visible } from "../lib/bytes.js";
import { fill, h } from "../lib/dom.js";
import { confirmDialog } from "../lib/form.js";
import { absent, count, duration, plural } from "../lib/format.js";
import { namespaceOf, readersOf, total } from "../lib/progress.js";
import { unlessHidden } from "../lib/rights.js";
import { go, href, remember } from "../lib/router.js";
import { pages, runScan } from "../lib/scan.js";
import { pagedTable, table } from "../lib/table.js";
import { badge, button, card, command, empty, figures, header, load, notice, toast, when } from "../lib/ui.js";
import { resetGroup } from "./group-reset.js";

/** @typedef {import("../lib/router.js").Page} Page */

const every = 5000;

/** @param {Page} page */
export default function (page) {
  const [group, stream] = [page.params.get("group"), page.params.get("stream")];
  if (group) return showGroup(page, group, stream);
  return stream ? showGroupsOfStream(page, stream) : showAll(page);
}

/** @param {Page} page */
async function showAll({ root, params, signal }) {
  const first = params.get("namespace") ?? "";
  const { namespaces = [] } = await call("CatalogService/ListNamespaces", { pageSize: 1000 }, signal);
  const names = new Set(["", ...namespaces.map((/** @type {any} */ n) => n.name), first]);
  const results = h("div", { class: "stack" });
  let superseded = new AbortController();
  const show = (/** @type {string} */ namespace) => {
    superseded.abort();
    superseded = new AbortController();
    const until = AbortSignal.any([signal, superseded.signal]);
    fill(results, groupList(namespace, until), card("Groups that have only positions", positionOnlyList(namespace, until)));
  };
  show(first);
  const filter = h("select", { "aria-label": "Namespace", onchange: ({ target: { value: namespace } }) => {
    remember("groups", { namespace });
    show(namespace);
  } }, [...names].map((name) => h("option", { value: name, selected: name === first }, name || "All namespaces")));
  fill(root,
    header("Groups", { summary: "A consumer group shares the shards of its streams among its members." }),
    names.size > 2 && h("div", { class: "toolbar" }, filter),
    results);
}

/** @param {string} namespace Empty for all. @param {AbortSignal} signal */
function groupList(namespace, signal) {
  return pagedTable(signal, {
    label: "Groups", columns: columns(null), every,
    none: unlessHidden("groups", empty("No group has had members", "The first member creates its group. Kafka consumers appear here too.", command("varve consume STREAM --group NAME"))),
    async fetch(pageToken) {
      const { groups = [], nextPageToken } = await call("ConsumerService/ListGroups", { namespace, pageSize: 25, pageToken }, signal);
      return { rows: await describeAll(groups.map((/** @type {any} */ g) => g.name), null, signal), next: nextPageToken };
    },
  });
}

/**
 * Lists the groups that have never had members, as after `varve read --group` or a move from Kafka. Only their
 * streams know them.
 * @param {string} namespace Empty for all.
 * @param {AbortSignal} signal
 */
function positionOnlyList(namespace, signal) {
  /** @type {Map<string, Promise<Set<string>>>} */
  const listed = new Map();
  /** @param {any} stream */
  async function examine({ name: stream, shards }) {
    const readers = await readersOf(stream, shards, "group", signal).catch((error) => {
      if (!hasCode(error, "not_found", "permission_denied")) throw error;
      return [];
    });
    if (readers.length === 0) return [];
    const within = namespaceOf(stream);
    if (!listed.has(within)) listed.set(within, listedGroups(within, signal));
    const known = await listed.get(within);
    const names = readers.map((reader) => `${within}/${reader}`).filter((name) => !known?.has(name));
    return (await describeAll(names, stream, signal)).map((group) => ({ ...group, stream }));
  }
  return h("div", { class: "stack" }, runScan(namespace && `${namespace}/`, {
    section: "groups", label: "Groups that have only positions", method: "CatalogService/ListStreams", batch: 5, examine,
    none: unlessHidden("groups", empty("No such groups")),
    columns: [
      { title: "Group", cell: (g) => h("a", { href: href("groups", { group: g.name, stream: g.stream }) }, g.name) },
      { title: "Stream", cell: (g) => streamLinks([g.stream]) },
      { title: "Lag", numeric: true, cell: lag },
    ],
  }, signal));
}

/** Returns the names of the groups that have had members. @param {string} namespace @param {AbortSignal} signal */
async function listedGroups(namespace, signal) {
  const names = new Set();
  for await (const { groups = [] } of pages("ConsumerService/ListGroups", { namespace }, signal)) {
    for (const group of groups) names.add(group.name);
  }
  return names;
}

/** This list also has the groups that never had members. @param {Page} page @param {string} name */
async function showGroupsOfStream({ root, signal }, name) {
  const { stream } = await call("CatalogService/GetStream", { stream: name }, signal);
  fill(root,
    header(`Groups of ${stream.name}`, { parent: ["Groups", href("groups")], summary: h("a", { href: href("streams", { stream: stream.name }) }, "Open the stream") }),
    load(signal, async () => {
      const names = await readersOf(stream.name, stream.shards, "group", signal);
      const groups = await describeAll(names.map((n) => `${namespaceOf(stream.name)}/${n}`), stream.name, signal);
      return table("Groups", columns(stream.name), groups,
        unlessHidden("groups", empty("No group has a position in this stream", command(`varve consume ${stream.name} --group NAME`))));
    }, { every }));
}

/** @param {string} name @param {string | null} stream If set, only the group's progress in this stream. @param {AbortSignal} signal */
async function describeGroup(name, stream, signal) {
  const { group } = await call("ConsumerService/DescribeGroup", { group: name, streams: stream ? [stream] : [] }, signal);
  return { streams: [], members: [], shards: [], ...group };
}

/** Leaves out groups that were deleted since they were listed. @param {string[]} names @param {string | null} stream @param {AbortSignal} signal */
async function describeAll(names, stream, signal) {
  const groups = await Promise.all(names.map((name) => describeGroup(name, stream, signal).catch((error) => {
    if (!hasCode(error, "not_found")) throw error;
  })));
  return groups.filter(Boolean);
}

/** @param {string | null} stream @returns {import("../lib/table.js").Column<any>[]} */
function columns(stream) {
  return [
    { title: "Group", cell: (g) => h("a", { href: href("groups", { group: g.name, stream }) }, g.name) },
    { title: "State", cell: state },
    { title: "Streams", optional: true, cell: (g) => streamLinks(g.streams) },
    { title: "Members", numeric: true, optional: true, cell: (g) => g.members.length },
    { title: "Lag", numeric: true, cell: lag },
  ];
}

/** @param {any} group */
function state({ members }) {
  if (members.length === 0) return badge("No members");
  return h("div", { class: "badges" },
    members.some((/** @type {any} */ m) => m.revoked) ? badge("Rebalancing", "warn") : badge("Active", "good"),
    members.some((/** @type {any} */ m) => m.client?.startsWith("Kafka client ")) && badge("Kafka", "info"));
}

/** @param {any} group */
function lag({ shards }) {
  return `${shards.some((/** @type {any} */ s) => s.error) ? "at least " : ""}${count(total(shards, "lag"))}`;
}

/** @param {string[]} streams */
function streamLinks(streams) {
  const shown = 3;
  return h("div", { class: "lines" }, streams.slice(0, shown).map((stream) => h("a", { href: href("streams", { stream }) }, stream)),
    streams.length > shown && h("span", { class: "muted" }, `and ${streams.length - shown} more`));
}

/** @param {Page} page @param {string} name @param {string | null} stream */
function showGroup({ root, signal }, name, stream) {
  const body = load(signal, async () => {
    const group = await describeGroup(name, stream, signal);
    const unread = group.shards.filter((/** @type {any} */ s) => s.error);
    return [
      unread.length > 0 && notice("warn", `The lag is unknown in ${plural(unread.length, "shard")}: ${unread[0].error}`),
      figures([["Lag", lag(group), "records to process"], ["Members", group.members.length, state(group)],
        ["Shards", count(group.shards.length), `in ${plural(group.streams.length, "stream")}`], ["Generation", count(group.generation ?? 0)]]),
      card("Members", membersTable(group)),
      card("Positions", positionsTable(group)),
    ];
  }, { every });

  async function reset() {
    const streams = stream ? [stream] : (await describeGroup(name, stream, signal)).streams;
    if (await resetGroup(name, streams)) await body.refresh();
  }

  fill(root,
    header(name, {
      parent: stream ? [`Groups of ${stream}`, href("groups", { stream })] : ["Groups", href("groups")],
      actions: [button("Reset position", reset), button("Delete group", () => deleteGroup(name, stream), { kind: "danger" })],
    }),
    body);
}

/** @param {any} group */
function membersTable({ members }) {
  return table("Members", [
    { title: "Member", cell: (/** @type {any} */ m) => h("code", { class: "wrap" }, visible(m.id)) },
    { title: "Client", cell: (m) => h("span", { class: "wrap" }, visible(m.client ?? absent)) },
    { title: "Session timeout", numeric: true, optional: true, cell: (m) => duration(m.sessionTimeout) },
    { title: "Shards", numeric: true, cell: (m) => [h("span", {}, m.assigned?.length ?? 0), m.revoked && badge(`releasing ${m.revoked.length}`, "warn")] },
  ], members, empty("No members", "The group keeps its positions, and the next member continues from them."));
}

/** @param {any} group */
function positionsTable({ members, shards }) {
  const key = (/** @type {any} */ s) => `${s.stream} ${s.shard ?? 0}`;
  /** @type {Map<string, string>} */
  const owners = new Map(members.flatMap((/** @type {any} */ m) => [...m.assigned ?? [], ...m.revoked ?? []].map((grant) => [key(grant), m.id])));
  return table("Positions", [
    { title: "Stream", cell: (/** @type {any} */ s) => h("a", { href: href("streams", { stream: s.stream }) }, s.stream) },
    { title: "Shard", numeric: true, cell: (s) => s.shard ?? 0 },
    { title: "Position", numeric: true, cell: (s) => (s.offset == null ? absent
      : h("a", { href: href("streams", { stream: s.stream, shard: s.shard ?? 0, offset: s.offset }) }, count(s.offset))) },
    { title: "Next offset", numeric: true, optional: true, cell: (s) => (s.error ? absent : count(s.tail ?? 0)) },
    { title: "Lag", numeric: true, cell: (s) => (s.error ? badge("unknown", "warn") : count(s.lag ?? 0)) },
    { title: "Owner", optional: true, cell: (s) => h("code", { class: "wrap" }, visible(owners.get(key(s)) ?? absent)) },
    { title: "Committed", optional: true, cell: (s) => when(s.commitTime) },
  ], shards, empty("The group reads no stream that exists"));
}

/** @param {string} group @param {string | null} stream */
async function deleteGroup(group, stream) {
  const deleted = await confirmDialog({
    title: "Delete group",
    message: `This deletes the positions of ${group}${stream ? ` in ${stream}` : ""}. Its members must have stopped. The records stay.`,
    action: "Delete",
    submit: () => call("ConsumerService/DeleteGroup", { group, streams: stream ? [stream] : [] }),
  });
  if (!deleted) return;
  toast(`Deleted the group ${group}.`);
  go("groups", { stream });
}
