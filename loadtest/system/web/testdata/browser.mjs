// Starts the system's Chromium. A project that imports this module depends on playwright-core.

import { chromium } from "playwright-core";
import { brokers, waitLimit } from "./cluster.mjs";

/** Starts a headless browser that reaches only this machine and accepts the brokers' certificates. */
export function launch() {
  if (!process.env.CHROMIUM) throw new Error("chromium is not installed: run make deps");
  const keys = brokers.flatMap((broker) => broker.keyHash ?? []);
  return chromium.launch({
    executablePath: process.env.CHROMIUM,
    timeout: waitLimit,
    args: [
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-gpu",
      "--no-pings",
      "--no-proxy-server",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
      ...(keys.length > 0 ? [`--ignore-certificate-errors-spki-list=${keys.join(",")}`] : []),
    ],
  });
}
