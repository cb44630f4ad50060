// @ts-check
// The state of the cluster in one line, its problems and what to do about them, and the steps that a restore has left.

import { call } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { ago, count, duration, plural, seconds, sentence } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { card, command, figures, notice } from "../../lib/ui.js";

/** @typedef {import("../../lib/dom.js").Child} Child */
/** @typedef {{tone: "bad" | "warn", title: string, details: Child[], advice: Child}} Problem */

const namedShards = 5;
const maxWait = 15;

/** Gives up on a slow answer, so that an earlier "Healthy" does not stay on the screen. @param {AbortSignal} signal */
export async function health(signal) {
  const deadline = AbortSignal.timeout(maxWait * 1000);
  try {
    return await examine(AbortSignal.any([signal, deadline]));
  } catch (error) {
    if (!deadline.aborted) throw error;
    throw new Error(`The health is unknown, because the broker did not answer within ${maxWait} seconds. Open the console of another broker.`, { cause: error });
  }
}

/** @param {AbortSignal} signal */
async function examine(signal) {
  const catalog = await call("ClusterService/ListCatalogMembers", {}, signal);
  if (catalog.stopped) return report(catalogProblems(catalog), ""); // The other calls need the catalog.
  const [cluster, state] = await Promise.all([call("ClusterService/ClusterStatus", {}, signal), call("HealthService/GetClusterHealth", {}, signal)]);
  const running = cluster.brokers?.length ?? 0;
  const all = running + (cluster.missing?.length ?? 0);
  const moves = state.rebalancing;
  return [
    report([...shardProblems(state), ...brokerProblems(cluster, state), ...catalogProblems(catalog)],
      `${plural(running, "broker")} running, and no shard has a problem.`),
    state.notices?.map((/** @type {string} */ text) => notice("info", sentence(text))),
    remainingSteps(state.steps ?? []),
    figures([
      ["Brokers running", h("a", { href: href("brokers") }, `${running} of ${all}`), cluster.draining ? `${cluster.draining.length} draining` : cluster.controller && `Controller: ${cluster.controller}`],
      ["Healthy shards", count(state.healthyShards ?? 0), "Not counting hibernating ones"],
      ["Archive lag", duration(Math.round(seconds(state.archiveLag))),
        state.logForecast ? `Without the bucket, the log would last ${duration(Math.round(seconds(state.logForecast.timeToFull)))}` : "Oldest record not in the bucket"],
      backupFigure(state.backup),
      moves ? ["Rebalancing", plural(Number(moves.replicas ?? 0) + Number(moves.leaders ?? 0), "move"), moves.paused ? `Paused: ${moves.paused}` : "In progress"]
        : ["Catalog", plural(catalog.members?.length, "member"), catalog.spare ? `Survives the loss of ${catalog.spare}` : "Survives no loss of a member"],
    ]),
  ];
}

/** @param {Problem[]} problems @param {string} otherwise */
function report(problems, otherwise) {
  const tone = problems.some((p) => p.tone === "bad") ? "bad" : problems.length > 0 ? "warn" : "good";
  return [
    h("p", { class: `notice verdict ${tone}`, role: "status", "aria-label": "Health" },
      h("strong", {}, { good: "Healthy.", warn: "Degraded.", bad: "Unhealthy." }[tone]), " ", problems.map((p) => `${p.title}.`).join(" ") || otherwise),
    problems.length > 0 && card("What is wrong", problems.map((p) => h("div", { class: `problem ${p.tone}` },
      h("h3", {}, p.title),
      p.details.length > 0 && h("ul", {}, p.details.map((d) => h("li", {}, d))),
      h("p", {}, h("strong", {}, "What to do: "), p.advice)))),
  ];
}

/** The steps after a restore are not problems, so they do not change the verdict. @param {string[]} steps @returns {Child} */
function remainingSteps(steps) {
  return steps.length > 0 && card("Remaining steps after the restore",
    h("ol", { class: "steps" }, steps.map((step) => h("li", {}, withCommands(sentence(step))))));
}

/** Shows the parts of a server's message that are between backticks as commands. @param {string} text @returns {Child} */
function withCommands(text) {
  return text.split(/`(varve [^`]+)`/).map((part, i) => i % 2 === 1 ? command(part) : part);
}

/**
 * @param {{verifiedSnapshot?: string, verifiedTime?: string, failure?: string} | undefined} backup
 * @returns {[label: string, value: Child, note: Child]}
 */
function backupFigure(backup) {
  const label = "Last verified snapshot";
  if (!backup) return [label, "Unknown", "This broker does not report it"];
  const note = backup.verifiedSnapshot ? `Snapshot ${backup.verifiedSnapshot}` : "No snapshot is verified yet";
  return [label, h("a", { href: href("snapshots") }, backup.verifiedSnapshot ? ago(backup.verifiedTime) : "None"),
    backup.failure ? "The newest snapshot failed its verification" : note];
}

/** @param {any} state @returns {Problem[]} */
function shardProblems(state) {
  /** @type {[flag: string, word: string, tone: "bad" | "warn", advice: Child][]} */
  const kinds = [
    ["offline", "offline", "bad", ["If a log is full or a disk is stalled, repair the bucket or that disk. ",
      "Start the missing brokers with their data directories. Only if their data is lost for good, run ",
      command("varve shard abandon"), ", which can give up acknowledged records."]],
    ["unarchivable", "unarchivable", "bad",
      ["If uploads fail, correct the bucket's credentials, policy or network. Until then records stay in the log, and producers are throttled when it fills. ",
        "If objects are missing or damaged, put them back or run ", command("varve cluster repair"), "."]],
    ["underReplicated", "under-replicated", "warn",
      "Do not restart another broker now. Start the broker that is down, or check the disk and network of the one that is behind. Replicas are rebuilt automatically."],
  ];
  return kinds.flatMap(([flag, word, tone, advice]) => {
    const total = Number(state[`${flag}Shards`] ?? 0);
    if (total === 0) return [];
    /** @type {any[]} */
    const named = (state.shards ?? []).filter((/** @type {any} */ s) => s[flag]).slice(0, namedShards);
    /** @type {Child[]} */
    const details = named.map((s) => [
      h("a", { href: href("streams", { stream: s.shard.stream, view: "shards" }) }, s.shard.stream), ` shard ${s.shard.shard ?? 0}: ${(s.reasons ?? []).join("; ")}`]);
    if (total > named.length) details.push([`${count(total - named.length)} more; see `, command("varve cluster status")]);
    return [{ tone, title: `${plural(total, "shard")} ${total === 1 ? "is" : "are"} ${word}`, details, advice }];
  });
}

/** @param {any} cluster @param {any} state @returns {Problem[]} */
function brokerProblems(cluster, state) {
  /** @type {Problem[]} */
  const problems = [];
  const { missing } = cluster;
  if (missing) {
    problems.push({ tone: "warn", title: missing.length === 1 ? `Broker ${missing[0]} is down` : `Brokers ${missing.join(", ")} are down`, details: [],
      advice: "Read the end of the broker's log, and start it again. If it stays down and enough brokers are left, they take over its replicas." });
  }
  /** @type {{kind?: string, broker?: string, text: string}[]} */
  const reported = state.problemDetails ?? [];
  for (const p of reported.filter(({ kind }) => kind === "broker_demoted")) {
    problems.push({ tone: "warn", title: `Broker ${p.broker} is demoted`, details: [withCommands(sentence(p.text))],
      advice: "Repair the part that is named, and do not restart another broker now. The broker leads shards again by itself once the fault has ended." });
  }
  const others = reported.filter((p) => p.kind !== "broker_demoted" && !(p.kind === "broker_down" && missing?.includes(p.broker))).map((p) => p.text);
  if (others.length > 0) {
    problems.push({ tone: "warn", title: `The brokers report ${plural(others.length, "problem")}`, details: others.map(sentence).map(withCommands),
      advice: ["Read the log of each broker that is named, and run ", command("varve doctor"), " on its machine."] });
  }
  return problems;
}

/** @param {any} catalog @returns {Problem[]} */
function catalogProblems(catalog) {
  /** @type {any[]} */
  const failed = (catalog.members ?? []).filter((/** @type {any} */ m) => m.trouble);
  if (failed.length === 0 && !catalog.stopped) return [];
  return [{
    tone: catalog.stopped ? "bad" : "warn",
    title: catalog.stopped ? "The catalog has no quorum" : `The catalog has ${plural(failed.length, "unhealthy member")}`,
    details: failed.map((m) => `${m.name || m.peer}: ${m.trouble}`),
    advice: "Start the members that are down. While half or more are down, streams cannot be created and replicated shards stop.",
  }];
}
