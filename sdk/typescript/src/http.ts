// Sends HTTP requests with fetch, or with the http module of Node.js, which takes about half the processor time.

import { Multiplexer } from "./http2.js";
import { readInSteps, type Sink, writeInSteps } from "./progress.js";

export interface Outgoing {
  method: string;
  headers?: Record<string, string>;
  body?: Uint8Array<ArrayBuffer>;
  signal: AbortSignal;
  /** Is called when a part of a body has been sent or received. */
  moved?: () => void;
}

export interface Incoming {
  status: number;
  header(lowerCaseName: string): string | null | undefined;
  bytes(): Promise<Uint8Array>;
}

export type Send = (url: string, request: Outgoing) => Promise<Incoming>;

/** A client's further concurrent requests to a server use HTTP/2. */
const maxHttp1Requests = 8;

/** The result follows no redirects. */
export function sender(custom?: typeof fetch): Send {
  const origins = new Map<string, { requests: number; multiplexer: Multiplexer }>();
  return async (url, request) => {
    const name = url.split("/", 3).join("/");
    if (!origins.has(name)) origins.set(name, { requests: 0, multiplexer: new Multiplexer(name) });
    const origin = origins.get(name)!;
    if (origin.requests >= maxHttp1Requests && request.body && mayBypassFetch(custom)) {
      const response = await origin.multiplexer.send(url, request);
      if (response) return response;
    }
    origin.requests++;
    try {
      if (!custom && fetchHasDefaults()) return await sendWithNode(url, request);
      const { moved, ...init } = request;
      const response = await (custom ?? fetch)(url, { ...init, redirect: "manual" });
      return { status: response.status, header: (name) => response.headers.get(name), bytes: () => readInSteps(response, moved) };
    } finally {
      origin.requests--;
    }
  };
}

// These are the parts of Node.js that are used. An import would break bundles for browsers.
interface NodeStream {
  on(event: "data", listener: (chunk: Uint8Array) => void): this;
  on(event: "end" | "error", listener: (error: Error) => void): this;
}

interface NodeResponse extends NodeStream {
  statusCode: number;
  headers: Record<string, string | undefined>;
}

interface NodeHttp {
  Agent: new (options: { keepAlive: boolean; timeout: number }) => object;
  request(url: string, options: Outgoing & { agent: object }, listener: (response: NodeResponse) => void): NodeStream & Sink;
}

const node = globalThis as unknown as {
  process?: { getBuiltinModule?: (name: string) => NodeHttp };
  Buffer: { concat(chunks: Uint8Array[]): Uint8Array };
};
const agents: Record<string, object> = {};
/** How long an unused connection is kept, as in fetch. */
const idleMs = 4000;

/** Reports whether this is Node.js 20.16 or later, and the application has not replaced fetch. */
export function hasNodeFetch(): boolean {
  return Boolean(node.process?.getBuiltinModule) && /lazyUndici|internal\/deps\/undici/.test(String(fetch));
}

/** Reports whether fetch is that of Node.js and has no dispatcher yet, which might have a proxy or certificates. */
function fetchHasDefaults(): boolean {
  return hasNodeFetch() && !Object.getOwnPropertySymbols(globalThis).some((symbol) => symbol.description?.startsWith("undici.globalDispatcher"));
}

function symbolValues(object: object, prefix: string): object[] {
  return Object.getOwnPropertySymbols(object).filter((symbol) => symbol.description?.startsWith(prefix)).map((symbol) => Reflect.get(object, symbol) as object);
}

/** Reports whether fetch is that of Node.js, and has at most the dispatcher without options that its first call creates. */
export function mayBypassFetch(custom?: typeof fetch): boolean {
  return !custom && hasNodeFetch() && symbolValues(globalThis, "undici.globalDispatcher").every((dispatcher) => {
    const [options] = symbolValues(dispatcher, "options");
    const intercepted = Reflect.get(dispatcher, "dispatch") !== Reflect.get(Reflect.getPrototypeOf(dispatcher)!, "dispatch");
    return dispatcher.constructor.name === "Agent" && !intercepted && options && Object.values(options).every((v) => v === undefined || v === Infinity);
  });
}

function sendWithNode(url: string, { body, headers, moved, ...options }: Outgoing): Promise<Incoming> {
  const name = url.startsWith("https:") ? "node:https" : "node:http";
  const http = node.process!.getBuiltinModule!(name);
  const agent = (agents[name] ??= new http.Agent({ keepAlive: true, timeout: idleMs }));
  return new Promise((resolve, reject) => {
    const length = body && { "Content-Length": String(body.length) };
    const request = http.request(url, { ...options, agent, headers: { ...headers, ...length, "User-Agent": "node" } }, (response) => {
      resolve({ status: response.statusCode, header: (name) => response.headers[name], bytes: () => readAll(response, moved) });
    });
    writeInSteps(request.on("error", reject), body, moved);
  });
}

async function readAll(response: NodeResponse, moved?: () => void): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  if (moved) response.on("data", moved);
  await new Promise((resolve, reject) => response.on("data", (chunk) => chunks.push(chunk)).on("end", resolve).on("error", reject));
  const { buffer, byteOffset, length } = node.Buffer.concat(chunks);
  return new Uint8Array(buffer, byteOffset, length);
}
