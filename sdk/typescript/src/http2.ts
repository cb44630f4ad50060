// Sends many concurrent requests of a Node.js process through one connection.

import type { ClientHttp2Session } from "node:http2";
import type { Incoming, Outgoing } from "./http.js";

const [handshakeMs, pingMs, idleMs, refusedMs] = [2000, 10_000, 4000, 30_000];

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
  #ping?: NodeJS.Timeout;

  constructor(private readonly session: ClientHttp2Session) {}

  get hasSpace(): boolean {
    return !this.session.closed && !this.session.destroyed && this.#requests < (this.session.remoteSettings.maxConcurrentStreams ?? 0);
  }

  async send(url: string, { method, headers, body, signal }: Outgoing): Promise<Incoming> {
    clearTimeout(this.#idle);
    this.#requests++;
    this.session.ref();
    try {
      signal.throwIfAborted();
      const stream = this.session.request({ ...headers, ":method": method, ":path": new URL(url).pathname, "content-length": body?.length }, { signal });
      const chunks: Uint8Array[] = [];
      let head: Record<string, unknown> = {};
      stream.on("response", (received) => (head = received)).on("data", (chunk: Uint8Array) => chunks.push(chunk));
      await new Promise((resolve, reject) => stream.on("close", resolve).on("error", reject).end(body));
      if (stream.rstCode || !head[":status"]) throw new Error("the connection was closed before the end of the response");
      const bytes = new Uint8Array(Buffer.concat(chunks));
      return { status: Number(head[":status"]), header: (name) => head[name] as string | undefined, bytes: () => Promise.resolve(bytes) };
    } catch (error) {
      this.#verify();
      throw error;
    } finally {
      if (--this.#requests === 0) {
        this.session.unref();
        this.#idle = setTimeout(() => this.session.destroy(), idleMs).unref();
      }
    }
  }

  /** Ends the connection if the server is silent. Otherwise every retry would use it again. */
  #verify(): void {
    if (this.#ping || this.session.destroyed) return;
    this.#ping = setTimeout(() => this.session.destroy(new Error("the server did not answer a ping")), pingMs).unref();
    this.session.ping(() => {
      clearTimeout(this.#ping);
      this.#ping = undefined;
    });
  }
}
