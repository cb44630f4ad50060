// Unary Connect calls to any broker, with retries.

import { create, type DescMessage, type DescMethod, type DescMethodUnary, fromBinary, type MessageInitShape, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { base64Decode } from "@bufbuild/protobuf/wire";
import { fromDetail, hasCode, VarveError } from "./errors.js";
import { ErrorDetailSchema } from "./gen/varve/v1/error_pb.js";
import type { RelayedShards } from "./gen/varve/v1/whole_stream_pb.js";
import { hasNodeFetch, mayBypassFetch, type Send, sender } from "./http.js";
import { brokerUrl, Leader } from "./leader.js";
import { known, type OptionCheck, optionCheck } from "./options.js";
import { hasFewConnections, sharePolls } from "./polling.js";
import { Attempt } from "./progress.js";
import { type Serializer, toDuration, toMs, toText } from "./records.js";
import { sleep } from "./signals.js";
import { Batches } from "./together.js";

export interface ClientOptions {
  /** A secret, or a function that returns one. It is called again when its token is refused. */
  token?: string | (() => string | Promise<string>);
  /** The time for one call with its retries, 30 s by default. Followers, groups, workers and watches retry for ever once they run, and so do producers. */
  timeoutMs?: number;
  /** Replaces the runtime's fetch. For a private CA in Node.js, NODE_EXTRA_CA_CERTS is enough. */
  fetch?: typeof fetch;
  /** Is told of lasting outages, unknown options, the server's warnings about a push, and failed jobs, producers and automatic commits. The default is console.warn. */
  onWarning?: (message: string, error: unknown) => void;
  serializer?: Serializer;
}

export interface CallOptions {
  signal?: AbortSignal;
  timeoutMs?: number;
}

interface Details<T> extends CallOptions {
  waitMs?: number;
  /** For this time, attempts and pauses are short enough to try several brokers before a lease ends. */
  leaseMs?: number;
  /** Moves the deadline by the time for which a blocked event loop has delayed the end of an attempt. */
  excuseBlocking?: boolean;
  /** Further fields of the request, already encoded. */
  encoded?: Uint8Array[];
  /** Replaces the generated decoder. */
  decode?: (response: Uint8Array) => T;
  /** Throws an error that a response carries. */
  check?: (response: T) => void;
  /** With false, the call makes one attempt. */
  retry?: boolean;
}

/** What a client remembers of a stream between calls. */
export interface Binding {
  table?: { incarnation: bigint; shards: number };
  /** Those that no call is using, and when each was received. */
  producers: [producer: string, received: number][];
  /** The number that they divide records by. */
  shards: number;
}

/** The longest wait at a broker. Only its answer shows that an HTTP/1.1 connection still works. */
export const pollMs = 10_000;
const firstPatienceMs = 10_000;
const maxBindings = 10_000;
const maxLeaders = 256;
const missing = ["not_found", "stream_deleted"] as const;

export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (n) => n.toString(16).padStart(8, "0")).join("");
}

export class Transport {
  /** For tables: those not in use, each with its last sequence. */
  readonly requestIds: { requestId: string; sequence: bigint }[] = [];
  readonly batches = new Batches();
  readonly timeoutMs: number;
  readonly warn: (message: string, error: unknown) => void;
  readonly checkOptions: OptionCheck;
  readonly serializer?: Serializer;
  /** A flush has no time limit unless the application has set one. */
  readonly flushTimeoutMs: number;
  readonly hasFewConnections: boolean;
  /** The server and the headers of the last call that succeeded. */
  lastRoute?: { url: string; headers: Record<string, string> };
  readonly #bindings = new Map<string, Binding>();
  readonly #leaders = new Map<string, Leader>();
  readonly #urls: string[];
  readonly #options: ClientOptions;
  readonly #send: Send;
  #turn: number;
  #token?: Promise<string | undefined>;

  constructor(servers: string | string[], options: ClientOptions) {
    const addresses = (typeof servers === "string" ? servers.split(",") : servers).map((a) => a.trim());
    if (addresses.length === 0) throw new TypeError("give the address of at least one broker, such as localhost:4400");
    const scheme = addresses.some((a) => a.startsWith("https:")) ? "https://" : "http://";
    this.#urls = addresses.map((a) => new URL(a.includes("://") ? a : scheme + a).href.replace(/\/$/, ""));
    this.#turn = Math.floor(Math.random() * addresses.length);
    this.#options = options;
    this.#send = sender(options.fetch);
    this.timeoutMs = options.timeoutMs ?? 30_000;
    this.warn = options.onWarning ?? ((message, error) => console.warn("varve:", message, error));
    this.serializer = options.serializer;
    this.flushTimeoutMs = options.timeoutMs ?? Infinity;
    this.hasFewConnections = hasFewConnections(this.#urls);
    this.checkOptions = optionCheck(this.warn);
    this.checkOptions("connect", options, known.connect);
  }

  get mayBypassFetch(): boolean {
    return mayBypassFetch(this.#options.fetch);
  }

  binding(stream: string): Binding {
    const binding = this.#bindings.get(stream) ?? { producers: [], shards: 0 };
    this.forget(stream);
    if (this.#bindings.set(stream, binding).size > maxBindings) this.forget(this.#bindings.keys().next().value!);
    return binding;
  }

  forget(stream: string): void {
    this.#bindings.delete(stream);
  }

  /**
   * Returns nothing if the client may not try the address. It tries only its own servers in a browser, which reports
   * failed requests or asks its user about them, and with the application's fetch, which may add credentials.
   */
  leader({ address, cluster, broker }: RelayedShards): Leader | undefined {
    const url = brokerUrl(address, this.#urls);
    const anywhere = hasNodeFetch() && !this.#options.fetch;
    if (!url || !(anywhere || this.#urls.includes(url))) return undefined;
    if (this.#leaders.size > maxLeaders) this.#leaders.clear();
    const key = `${url} ${cluster} ${broker}`;
    if (!this.#leaders.has(key)) this.#leaders.set(key, new Leader(this.#send, url, cluster, broker));
    return this.#leaders.get(key);
  }

  /** Makes a call that waits up to `waitMs` for a result. It may return an empty response earlier. */
  poll<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>, request: MessageInitShape<I>, details: Details<MessageShape<O>>, isEmpty: (response: MessageShape<O>) => boolean,
  ): Promise<MessageShape<O>> {
    const call = (waitMs?: number) => this.call(method, { ...request, wait: toDuration(waitMs) }, "reads", { ...details, waitMs });
    return this.hasFewConnections && details.waitMs ? sharePolls(call, isEmpty, details.waitMs, details.signal) : call(details.waitMs);
  }

  /** Repeats a call while its stream does not exist, and warns of that once. It returns nothing if the signal ends the wait. */
  async awaitStream<T>(who: string, call: () => Promise<T>, signal?: AbortSignal): Promise<T | undefined> {
    for (let attempt = 0; !signal?.aborted; attempt++) {
      try {
        return await call();
      } catch (error) {
        if (attempt === 0 ? !hasCode(error, ...missing) : !hasCode(error, ...missing, "deadline_exceeded")) throw error;
        if (attempt === 0) this.warn(`${who} waits until its stream is created`, error);
      }
      await sleep(Math.min(100 * 2 ** attempt, 1000), signal);
    }
  }

  /** Calls until it succeeds, or may not be repeated. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>, request: MessageInitShape<I>, effect: "reads" | "idempotent" | "once",
    { signal, timeoutMs = this.timeoutMs, waitMs = 0, leaseMs = 0, excuseBlocking, encoded, check, retry = true, decode = (b) => fromBinary(method.output, b) }: Details<MessageShape<O>> = {},
  ): Promise<MessageShape<O>> {
    const body = join(toBinary(method.input, create(method.input, request)), encoded ?? []);
    let deadline = performance.now() + timeoutMs + waitMs;
    let [patience, mayHaveApplied, refreshed] = [effect === "once" ? Infinity : Math.min(firstPatienceMs, timeoutMs / 3), false, false];
    const leaseEnd = performance.now() + leaseMs;
    const longest = () => (performance.now() < leaseEnd ? Math.max(leaseMs / 6, 1000) : Infinity);
    for (let pause = 50; !signal?.aborted; pause = Math.min(2 * pause, 2000, longest() / 4)) {
      const turn = this.#turn;
      const attemptEnd = Math.min(deadline, performance.now() + Math.min(patience + waitMs, longest()));
      const attempt = new Attempt(attemptEnd - performance.now(), patience, signal);
      let error: VarveError;
      try {
        const response = decode(await this.post(method, body, attempt));
        check?.(response);
        return response;
      } catch (thrown) {
        error = thrown instanceof VarveError ? thrown : networkError(thrown);
        if (attempt.signal.aborted) patience = Math.min(2 * patience, 60_000);
        if (excuseBlocking) deadline += Math.max(0, performance.now() - attemptEnd);
      } finally {
        attempt.abort();
      }
      error.mayHaveApplied = mayHaveApplied = effect !== "reads" && (mayHaveApplied || error.mayHaveApplied);
      if (signal?.aborted) break;
      refreshed = error.code === "unauthenticated" && typeof this.#options.token === "function" && !refreshed;
      const temporary = error.detail?.retryable ?? error.code === "unavailable";
      if (temporary && error.code !== "throttled") this.#turn = Math.max(this.#turn, turn + 1);
      if (!retry || !(temporary || refreshed) || (mayHaveApplied && effect === "once")) throw error;
      const figures = error.detail?.figures;
      const delay = Math.max(pause * (0.5 + Math.random()), figures?.case === "throttled" ? toMs(figures.value.retryAfter) : 0);
      if (performance.now() + delay >= deadline) {
        throw new VarveError("deadline_exceeded", `${method.name} timed out: ${error.message}`, { mayHaveApplied, cause: error });
      }
      if (pause >= 2000) this.warn(`${method.name} failed, and is retried`, error);
      await sleep(delay, signal);
    }
    throw new VarveError("aborted", `${method.name} was aborted`, { mayHaveApplied, cause: signal?.reason });
  }

  /** Turns to the next server if calls go to one that has just failed. */
  avoid(url: string): void {
    if (this.#urls[this.#turn % this.#urls.length] === url) this.#turn++;
  }

  /** Sends a request once. */
  async post(method: DescMethod, body: Uint8Array<ArrayBuffer>, { signal, moved }: Attempt, leader?: Leader): Promise<Uint8Array> {
    const source = this.#options.token;
    const pending = (this.#token ??= (async () => (typeof source === "function" ? await source() : source))());
    const expire = () => void (this.#token === pending && (this.#token = undefined));
    const late = sleep(Infinity, signal).then(() => void signal.throwIfAborted());
    const token = await Promise.race([pending, late]).catch((cause: unknown) => {
      expire();
      throw new VarveError("unavailable", `the token function failed: ${String(cause)}`, { cause });
    });
    const url = leader?.url ?? this.#urls[this.#turn % this.#urls.length];
    const headers = { "Content-Type": "application/proto", ...(token && { Authorization: `Bearer ${token.trim()}` }), ...(leader && { "Varve-Cluster": leader.cluster }) };
    const response = await this.#send(`${url}/${method.parent.typeName}/${method.name}`, { method: "POST", headers, body, signal, moved });
    const answer = await response.bytes();
    if (response.status === 200 && response.header("content-type") === "application/proto") {
      if (!leader) this.lastRoute = { url, headers };
      return answer;
    }
    if (response.status === 401) expire();
    throw errorOf(url, response.status, toText(answer));
  }
}

function join(first: Uint8Array<ArrayBuffer>, others: Uint8Array[]): Uint8Array<ArrayBuffer> {
  if (others.length === 0) return first;
  const all = new Uint8Array(others.reduce((sum, part) => sum + part.length, first.length));
  let length = 0;
  for (const part of [first, ...others]) {
    all.set(part, length);
    length += part.length;
  }
  return all;
}

/** Only Node.js says why a request has failed. */
function networkError(cause: unknown): VarveError {
  const { code = "", message = String(cause) } = ((cause as Error | undefined)?.cause ?? cause ?? {}) as { code?: string; message?: string };
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
    return new VarveError("invalid_argument", `${message}: check the address, and name the cluster's ca.crt in NODE_EXTRA_CA_CERTS`, { cause });
  }
  return new VarveError("unavailable", message || code, { mayHaveApplied: !/ECONNREFUSED|ENOTFOUND|EAI_AGAIN/.test(code), cause });
}

function errorOf(url: string, status: number, body: string): VarveError {
  try {
    const { details } = JSON.parse(body) as { details: { value: string }[] };
    return fromDetail(fromBinary(ErrorDetailSchema, base64Decode(details[0].value)));
  } catch {
    const message = `${url} answered ${status}: ${body.slice(0, 200).trim()}`;
    if (status === 404) return new VarveError("unspecified", `${message}; the server does not have this call: check the address, or upgrade the server`);
    if (status === 413) return new VarveError("invalid_argument", `a proxy at ${url} refused the request's size: raise client_max_body_size in nginx`);
    if (status >= 500 || [200, 408, 429, 499].includes(status)) return new VarveError("unavailable", message, { mayHaveApplied: true });
    return new VarveError(status === 401 ? "unauthenticated" : status === 403 ? "permission_denied" : "unspecified", message);
  }
}
