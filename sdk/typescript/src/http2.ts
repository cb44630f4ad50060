// Sends many concurrent requests of a Node.js process through one connection.

import type { ClientHttp2Session } from "node:http2";
import type { Incoming, Outgoing } from "./http.js";
import { writeInSteps } from "./progress.js";

const [handshakeMs, idleMs, refusedMs] = [2000, 4000, 30_000];
/** After so many seconds without a byte, a connection gets a ping or is ended. Both come before the retry of a call. */
const [pingAfter, endAfter] = [3, 8];

/** The HTTP/2 connections to one origin. */
export class Multiplexer {
  readonly #connections = new Set<Connection>();
  #opening?: Promise<void>;
  #refusedUntil = 0;

  constructor(private readonly origin: string) {}

  /** Sends and returns nothing if the server does not answer in HTTP/2. */
  async send(url: string, request: Outgoing): Promise<Incoming | undefined> {
    for (;;) {
      for (const connection of this.#connections) if (connection.hasSpace) return connection.send(url, request);
      if (request.signal.aborted || performance.now() < this.#refusedUntil) return undefined;
      await (this.#opening ??= this.#open().finally(() => (this.#opening = undefined)));
    }
  }

  async #open(): Promise<void> {
    const session = process.getBuiltinModule("node:http2").connect(this.origin, { maxSessionMemory: 1024, settings: { initialWindowSize: 4 << 20 } });
    const connection = new Connection(session);
    session.on("close", () => this.#connections.delete(connection));
    const timer = setTimeout(() => session.destroy(), handshakeMs);
    await new Promise((resolve) => session.on("remoteSettings", resolve).on("error", resolve).on("close", resolve));
    clearTimeout(timer);
    if (connection.hasSpace) {
      session.setLocalWindowSize(16 << 20);
      this.#connections.add(connection);
    } else {
      session.destroy();
      this.#refusedUntil = performance.now() + refusedMs;
    }
  }
}

class Connection {
  #requests = 0;
  #idle?: NodeJS.Timeout;
  #received = 0;
  #silentSeconds = 0;

  constructor(private readonly session: ClientHttp2Session) {
    const watch = setInterval(() => this.#watch(), 1000).unref();
    session.on("close", () => clearInterval(watch));
  }

  get hasSpace(): boolean {
    return !this.session.closed && !this.session.destroyed && this.#requests < (this.session.remoteSettings.maxConcurrentStreams ?? 0);
  }

  async send(url: string, { method, headers, body, signal, moved }: Outgoing): Promise<Incoming> {
    clearTimeout(this.#idle);
    this.#requests++;
    this.session.ref();
    try {
      signal.throwIfAborted();
      const stream = this.session.request({ ...headers, ":method": method, ":path": new URL(url).pathname, "content-length": body?.length }, { signal });
      const chunks: Uint8Array[] = [];
      let head: Record<string, unknown> = {};
      stream.on("response", (received) => (head = received)).on("data", (chunk: Uint8Array) => chunks.push(chunk));
      if (moved) stream.on("data", moved);
      await new Promise((resolve, reject) => writeInSteps(stream.on("close", resolve).on("error", reject), body, moved));
      if (stream.rstCode || !head[":status"]) throw new Error("the connection was closed before the end of the response");
      const bytes = new Uint8Array(Buffer.concat(chunks));
      return { status: Number(head[":status"]), header: (name) => head[name] as string | undefined, bytes: () => Promise.resolve(bytes) };
    } finally {
      if (--this.#requests === 0) {
        this.session.unref();
        this.#idle = setTimeout(() => this.session.destroy(), idleMs).unref();
      }
    }
  }

  /** Ends the connection if the server is silent. It counts its own calls, so a blocked event loop adds only one second. */
  #watch(): void {
    if (this.session.destroyed || this.session.connecting) return;
    const received = this.session.socket.bytesRead;
    this.#silentSeconds = received === this.#received ? this.#silentSeconds + 1 : 0;
    this.#received = received;
    if (this.#silentSeconds === pingAfter) this.session.ping(() => {});
    // After a GOAWAY, no ping can be sent, and no retry uses the connection.
    if (this.#silentSeconds >= endAfter && !this.session.closed) this.session.destroy(new Error("the server did not answer a ping"));
  }
}
