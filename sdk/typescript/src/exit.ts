// Reports records that would be lost unnoticed when Node.js exits.

const reports = new Set<() => void>();

function onExit(code: number): void {
  if (!code) process.exitCode = 1;
  for (const report of reports) report();
}

/** While a report is needed, an exit of the process calls it, and has the status 1 instead of 0. */
export function reportAtExit(report: () => void, needed: boolean): void {
  if (typeof process === "undefined" || !process.versions?.node) return;
  if (needed && reports.size === 0) process.on("exit", onExit);
  if (needed) reports.add(report);
  else if (reports.delete(report) && reports.size === 0) process.off("exit", onExit);
}
