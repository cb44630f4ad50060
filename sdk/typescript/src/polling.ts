// A browser opens six connections to a server with plain HTTP, for all its tabs. Calls that wait must not take them all.

import { sleep } from "./signals.js";

const maxWaiting = 3;
/** It bounds the delay when several tabs together hold all connections. */
const maxWaitMs = 1000;
/** These count the calls of all clients of the page. */
let [waiting, pausing] = [0, 0];

export function hasFewConnections(urls: string[]): boolean {
  return "XMLHttpRequest" in globalThis && urls.some((url) => url.startsWith("http:"));
}

/** Lets a few calls wait at the broker. The others pause here after an empty response, so that they send up to 100 requests a second together. */
export async function sharePolls<T>(call: (waitMs: number) => Promise<T>, isEmpty: (response: T) => boolean, waitMs: number, signal?: AbortSignal): Promise<T> {
  if (waiting < maxWaiting) {
    waiting++;
    return call(Math.min(waitMs, maxWaitMs)).finally(() => waiting--);
  }
  const response = await call(0);
  if (isEmpty(response)) {
    pausing++;
    await sleep(Math.min(waitMs, Math.max(250, 10 * pausing)), signal);
    pausing--;
  }
  return response;
}
