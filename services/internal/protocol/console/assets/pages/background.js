// @ts-check
// The background jobs of all brokers, as a part of the page of the brokers.

import { visible } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { absent, count, duration, seconds, time } from "../lib/format.js";
import { total } from "../lib/progress.js";
import { table } from "../lib/table.js";
import { badge, notice } from "../lib/ui.js";

/** Shows the brokers that did not report, the jobs with a problem, and one row for each job. @param {any} response */
export function backgroundJobs({ brokers = [] }) {
  /** @type {any[]} */
  const statuses = brokers.flatMap((/** @type {any} */ { broker, reportTime, jobs = [] }) =>
    jobs.map((/** @type {any} */ job) => ({ ...job, broker, reportTime })));
  const names = [...new Set(statuses.map((s) => s.name))].sort();
  const problems = statuses.filter(hasProblem);
  return [
    brokers.map((/** @type {any} */ b) => b.unknown && notice("warn", `The jobs of broker ${b.broker} are unknown: ${visible(b.unknown)}.`)),
    problems.length > 0 && problemTable(problems),
    jobTable(names.map((name) => statuses.filter((s) => s.name === name))),
  ];
}

/** @param {any[]} statuses Each is that of one job on one broker. */
function problemTable(statuses) {
  return table("Jobs with a problem", [
    { title: "Job", cell: (/** @type {any} */ s) => h("strong", { class: "id" }, s.name) },
    { title: "Broker", cell: (s) => h("span", { class: "wrap" }, s.broker) },
    { title: "State", cell: (s) => (s.stalled ? badge("Stalled", "bad") : badge("Failing", "warn")) },
    { title: "Waiting", numeric: true, optional: true, cell: (s) => duration(Math.floor(seconds(s.waiting))) },
    { title: "Last failure", optional: true, cell: (s) => ago(s, s.lastFailureTime) },
    { title: "Last error", cell: lastError },
  ], statuses);
}

/** @param {any[][]} jobs Each has the statuses of one job on the brokers that run it. */
function jobTable(jobs) {
  return table("Background jobs", [
    { title: "Job", cell: (/** @type {any[]} */ job) => h("strong", { class: "id" }, job[0].name) },
    { title: "State", cell: jobState },
    { title: "Oldest success", cell: oldestSuccess },
    { title: "Successes", numeric: true, optional: true, cell: (job) => count(total(job, "successes")) },
    { title: "Failures", numeric: true, optional: true, cell: (job) => count(total(job, "failures")) },
    { title: "Running", numeric: true, optional: true, cell: (job) => count(total(job, "running")) },
    { title: "Backlog", numeric: true, optional: true, cell: (job) => count(total(job, "backlog")) },
    { title: "Last failure", optional: true, cell: lastFailure },
  ], jobs, h("p", { class: "muted" }, "No broker has reported a job."));
}

/** @param {any} status */
function hasProblem(status) {
  return Boolean(status.stalled || status.failing);
}

/** @param {any[]} job */
function jobState(job) {
  const problems = job.filter(hasProblem);
  if (problems.length === 0) return badge("OK", "good");
  return h("div", { class: "badges" }, problems.map((s) => (s.stalled ? badge(`Stalled on ${s.broker}`, "bad") : badge(`Failing on ${s.broker}`, "warn"))));
}

/**
 * Shows the oldest of the brokers' last successes. A broker without a success is left out while
 * the job has no problem there, because many jobs have no work on some brokers.
 * @param {any[]} job
 */
function oldestSuccess(job) {
  if (job.some((s) => hasProblem(s) && !s.lastSuccessTime)) return "Never";
  const [oldest] = job.filter((s) => s.lastSuccessTime).sort((a, b) => age(b, b.lastSuccessTime) - age(a, a.lastSuccessTime));
  return oldest ? ago(oldest, oldest.lastSuccessTime) : "Never";
}

/** Shows the newest failure on any broker, with the beginning of its error. @param {any[]} job */
function lastFailure(job) {
  const [newest] = job.filter((s) => s.lastFailureTime).sort((a, b) => age(a, a.lastFailureTime) - age(b, b.lastFailureTime));
  if (!newest) return absent;
  const error = visible(newest.lastError ?? "");
  return h("span", { class: "preview short", title: error }, ago(newest, newest.lastFailureTime), ` on ${newest.broker}: ${error}`);
}

/** @param {any} status */
function lastError(status) {
  return status.lastError ? h("span", { class: "wrap" }, visible(status.lastError)) : absent;
}

/** Returns the seconds since a time by the broker's clock, which may differ from the browser's. @param {any} status @param {string} t */
function age(status, t) {
  return Math.max(0, Math.floor((Date.parse(status.reportTime) - Date.parse(t)) / 1000));
}

/** @param {any} status @param {string | undefined} t */
function ago(status, t) {
  return t ? h("time", { datetime: t, title: time(t) }, `${duration(age(status, t))} ago`) : absent;
}
