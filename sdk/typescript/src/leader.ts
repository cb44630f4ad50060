// Finds out whether a broker answers at the address that it advertises.

import type { Send } from "./http.js";
import { scope, sleep } from "./signals.js";

/** How long a read waits for a probe. */
const probeWaitMs = 500;
const probeMs = 2000;
const [successValidMs, failureValidMs] = [1000, 30_000];

const onLoopback = (url: string): boolean => /^http:\/\/(localhost|127(\.\d+){3}|\[::1\])([:/]|$)/i.test(url);

/** Returns the URL of an advertised address. A client that has a server with TLS uses TLS for every broker. */
export function brokerUrl(address: string, servers: string[]): string | undefined {
  const host = /^(?:https?:\/\/)?([\w.:[\]-]+)\/?$/.exec(address)?.[1];
  if (!host) return undefined;
  if ([address, ...servers].some((url) => url.startsWith("https:"))) return `https://${host}`;
  // A server on loopback may be a tunnel, which the token must not leave as plain text.
  return onLoopback(`http://${host}`) || !servers.every(onLoopback) ? `http://${host}` : undefined;
}

/** A broker that another one has relayed a read to. */
export class Leader {
  #answers = true;
  #validUntil = 0;
  /** Is set during a probe, and aborts when that ends. */
  #probe?: AbortController;

  constructor(private readonly send: Send, readonly url: string, readonly cluster: string, private readonly broker: string) {}

  /** Reports whether the broker has just answered at its URL. After a failure, it does not wait for probes. */
  async reachable(): Promise<boolean> {
    if (!this.#probe && performance.now() >= this.#validUntil) void this.#identify();
    if (this.#probe && this.#answers) await sleep(probeWaitMs, this.#probe.signal);
    return (this.#answers &&= !this.#probe);
  }

  note(answers: boolean): void {
    this.#answers = answers;
    this.#validUntil = performance.now() + (answers ? successValidMs : failureValidMs);
  }

  /** Sends no token, because another program may have the address. */
  async #identify(): Promise<void> {
    const probe = (this.#probe = scope(probeMs));
    const answer = await this.send(`${this.url}/brokers`, { method: "GET", signal: probe.signal }).catch(() => undefined);
    this.note(answer?.status === 204 && answer.header("varve-cluster") === this.cluster && answer.header("varve-broker") === this.broker);
    if (answer?.status === 204) await answer.bytes().catch(() => {}); // This frees the connection for the read.
    this.#probe = undefined;
    probe.abort();
  }
}
