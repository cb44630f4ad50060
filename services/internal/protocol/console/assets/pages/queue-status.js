// @ts-check
// The figures, workers and settings of a queue. Each function takes the queue's description.

import { visible } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { absent, compact, count, duration, plural, time } from "../lib/format.js";
import { total } from "../lib/progress.js";
import { table } from "../lib/table.js";
import { badge, card, facts, figures, notice } from "../lib/ui.js";
import { holdNotices } from "./streams/stats.js";

/** Returns a timestamp of the parts that have it, in milliseconds. @param {any[]} parts @param {string} field */
function times(parts, field) {
  return parts.filter((p) => p[field]).map((p) => Date.parse(p[field]));
}

/** @param {any} state */
export function condition({ parts, settings, activity }) {
  if (settings.paused) return badge("paused", "warn");
  const hasRetries = total(parts, "retrying") > 0n;
  if (activity && !activity.workers && !activity.partial && total(parts, "leased") === 0n) {
    return badge("no workers", total(parts, "ready") > 0n || hasRetries ? "bad" : "plain");
  }
  if (times(parts, "probingUntil").length > 0) return badge("probing", "bad");
  if (hasRetries) return badge("retrying", "warn");
  // A job does not count as retrying while its next attempt runs.
  if (activity?.failedRate && !activity.doneRate) return badge("failing", "warn");
  return activity?.workers || total(parts, "leased") > 0n ? badge("active", "good") : badge("unknown");
}

/** @param {any} state */
export function retrying({ parts }) {
  const jobs = total(parts, "retrying");
  return jobs > 0n ? badge(count(jobs), "warn") : 0;
}

/** @param {any} state */
export function oldestReady({ parts }) {
  const since = times(parts, "oldestReadyTime");
  return since.length > 0 ? duration(Math.max(0, Math.round((Date.now() - Math.min(...since)) / 1000))) : absent;
}

/** @param {any} state */
export function workerCount({ activity }) {
  return activity ? count(activity.workers ?? 0) + (activity.partial ? " or more" : "") : absent;
}

/** @param {any} state */
function activityCard(state) {
  const { workers = 0, workerNames = [], deliveredRate = 0, doneRate = 0, failedRate = 0, partial } = state.activity;
  const rate = (/** @type {number} */ n) => `${compact(n)}/s`;
  return card("Activity", h("div", { class: "stack" },
    facts([["Workers", workerCount(state)], ["Deliveries", rate(deliveredRate)], ["Completions", rate(doneRate)], ["Failures", rate(failedRate)]]),
    workers > 0 && h("pre", { class: "value", tabindex: 0 },
      workerNames.map(visible).join(", "), workers > workerNames.length && ` and ${count(workers - workerNames.length)} more`),
    h("p", { class: "muted" }, "The rates cover the last minute.", partial && " Some brokers did not report, so the figures may be too low.")), condition(state));
}

/** @param {any} state @param {import("../lib/dom.js").Child} push The card of its push, if it has one. */
export function progress(state, push) {
  const { parts, shards, redriven, settings, deadLetters, outageGrace } = state;
  const probing = times(parts, "probingUntil");
  const [removed, dying] = [total(parts, "removed"), total(parts, "dying")];
  const retries = total(parts, "retrying");
  const blocked = total(parts, "blocked");
  const has = (/** @type {string} */ flag) => parts.some((/** @type {any} */ p) => p[flag]);
  /** @param {string} title @param {string} field @param {boolean} [optional] */
  const counter = (title, field, optional) => ({ title, numeric: true, optional, cell: (/** @type {any} */ s) => count(s[field] ?? 0) });
  return [
    settings.pausedByUndelete && notice("warn", "An undelete has paused the queue. If you resume it, the jobs that were finished or cancelled after the snapshot run again."),
    settings.paused && !settings.pausedByUndelete && notice("warn", push ? "The queue is paused, so its URL is not called." : "The queue is paused, so workers get no records."),
    probing.length > 0 && notice("bad", "All recent jobs have failed, so the queue only probes. ",
      `It counts no attempts until a job succeeds, or until ${time(Math.max(...probing))}.`),
    retries > 0n && notice("warn", `${plural(retries, "job")} failed and will be retried. `,
      settings.ordered && "Later jobs with the same key are blocked. ", "The list of unfinished jobs below has the errors."),
    has("atLimit") && notice("warn", "New records wait, because too many are unfinished. ",
      has("lowOnSpace") ? "A shard has little space left for its groups and queues: delete those that are unused." : "Add workers, or raise the limit in the settings."),
    removed > 0n && notice("warn", `Retention, compaction or a trim removed ${plural(removed, "unfinished record")}.`),
    holdNotices(state),
    figures([
      ["Backlog", count(total(parts, "backlog")), redriven?.backlog && `${count(redriven.backlog)} redriven`],
      ["Ready", count(total(parts, "ready")), [total(parts, "ready") > 0n && `oldest for ${oldestReady(state)}`, has("estimated") && " (some may be delayed)"]],
      ...(blocked > 0n ? [/** @type {[string, string, string]} */ (["Blocked", count(blocked), "behind a job with the same key"])] : []),
      ["Running", count(total(parts, "leased"))],
      ["Retrying", count(retries)],
      ["Delayed", count(total(parts, "delayed") - retries)],
      ["Dead letters", count(deadLetters ?? 0), dying > 0n && `${count(dying)} more being stored`],
    ]),
    push,
    state.activity && activityCard(state),
    h("div", { class: "columns" },
      card("Shards", table("Shards", [
        { title: "Shard", cell: (/** @type {any} */ s) => [h("span", {}, s.shard ?? 0), s.atLimit && badge("at limit", "warn")] },
        counter("Finished below", "position"), counter("Next offset", "tail", true), counter("Backlog", "backlog"), counter("Running", "leased"),
      ], shards)),
      card("Settings", facts([
        ["Lease", duration(settings.lease)], ["Attempts", count(settings.maxAttempts)], ["Unfinished records per shard", count(settings.maxUnfinished)],
        ["Job timeout", settings.jobTimeout ? duration(settings.jobTimeout) : "none"], ["Order", settings.ordered ? "by key" : "none"],
        ["Retry delay", settings.retryDelay ? duration(settings.retryDelay) : push ? "1s to 10m" : "250ms to 20m"],
        settings.maxRetryDelay && ["Longest retry delay", duration(settings.maxRetryDelay)],
        ["Rate limit", settings.rateLimit ? `${compact(settings.rateLimit)}/s` : "none"], ["Outage grace period", outageGrace ? duration(outageGrace) : "none"],
        ["Filter", settings.filter ? h("code", {}, visible(settings.filter)) : "none"],
      ]))),
  ];
}
