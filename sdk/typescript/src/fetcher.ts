// Chooses the brokers that a reader's requests go to.

import { create, toBinary } from "@bufbuild/protobuf";
import { VarveError } from "./errors.js";
import { type FetchRequest, WholeStreamService } from "./gen/varve/v1/whole_stream_pb.js";
import type { Leader } from "./leader.js";
import { decodeFetched, type Fetched } from "./pages.js";
import { toDuration } from "./records.js";
import { Attempt } from "./progress.js";
import type { CallOptions, Transport } from "./transport.js";

const method = WholeStreamService.method.fetch;
const maxParts = 4;
/** How long the shards that are in no part wait for their turn. */
const splitMs = 1000;
const attemptMs = 5000;

type Request = Pick<FetchRequest, "stream" | "start" | "clamp"> & { shards?: number[]; reader?: { group: string; member: string } };

/** Shards that have more records at one broker. Without a leader, that is one of the client's servers. */
interface Part {
  leader?: Leader;
  shards: number[];
}

/**
 * Sends a request for all shards to their leader if they have only one, and otherwise to the client's servers.
 * If the response was relayed and more records follow, the read is split for a while into one part for each broker.
 * Only the requests for all shards wait, retry, report errors and find new shards.
 */
export class Fetcher {
  #leader?: Leader;
  #ready: Part[] = [];
  readonly #running = new Set<Part>();
  readonly #finished: [Part, Fetched | undefined][] = [];
  #wake?: () => void;
  #splitUntil = 0;

  constructor(private readonly transport: Transport, private readonly options: CallOptions) {}

  /** Returns records that follow the request's cursor. Calls must not overlap. */
  async fetch(request: Request, waitMs: number): Promise<Fetched> {
    await this.#startParts(request);
    while (this.#running.size > 0) {
      // Promise.race would keep every response in memory until the slowest part has finished.
      if (this.#finished.length === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
      const [part, response] = this.#finished.shift()!;
      this.#running.delete(part);
      if (response) {
        this.#ready = [{ leader: part.leader, shards: behind(response) }];
        return { ...response, cursor: merge(request.start.value as string, response.cursor, part.shards), caughtUp: false, closed: false };
      }
    }
    return this.#fetchAll(request, waitMs);
  }

  async #startParts(request: Request): Promise<void> {
    const ready = this.#ready.splice(0);
    if (performance.now() >= this.#splitUntil) return;
    // A split begins only if no part has to be left out.
    if (ready.length > 1 && (await Promise.all(ready.map(async (part) => part.leader?.reachable()))).includes(false)) return;
    for (const part of ready) {
      part.shards = part.shards.filter((shard) => request.shards?.includes(shard) ?? true);
      if (part.shards.length === 0) continue;
      this.#running.add(part);
      void this.#attempt(part.leader, { ...request, shards: part.shards }, 0).then((response) => {
        this.#finished.push([part, response]);
        this.#wake?.();
      });
    }
  }

  async #fetchAll(request: Request, waitMs: number): Promise<Fetched> {
    if (waitMs && this.transport.hasFewConnections) this.#leader = undefined;
    let response = this.#leader && (await this.#attempt(this.#leader, request, waitMs));
    if (!response) {
      this.#leader = undefined;
      const details = { ...this.options, waitMs, decode: decodeFetched, ...(waitMs && { timeoutMs: Infinity }) };
      response = (await this.transport.poll(method, request, details, (r) => r.pages.length === 0)) as Fetched;
    }
    const [rest, parts] = [new Set(behind(response)), [] as Part[]];
    for (const relayed of response.relayed) {
      const leader = this.transport.leader(relayed);
      if (relayed.shards.length === (request.shards ?? response.cursor.split(",")).length) this.#leader = leader;
      else if (leader && parts.length < maxParts - 1) {
        const shards = relayed.shards.filter((shard) => rest.delete(shard));
        if (shards.length > 0) parts.push({ leader, shards });
      }
    }
    if (parts.length > 0) {
      this.#ready = [...parts, { leader: this.#leader, shards: [...rest] }];
      this.#splitUntil = performance.now() + splitMs;
    }
    return response;
  }

  /** Sends a request once, and returns nothing after any failure. */
  async #attempt(leader: Leader | undefined, request: Request, waitMs: number): Promise<Fetched | undefined> {
    if (leader && !(await leader.reachable())) return undefined;
    const { signal, timeoutMs = this.transport.timeoutMs } = this.options;
    const patience = Math.min(attemptMs, timeoutMs / 3);
    const attempt = new Attempt(patience + waitMs, patience, signal);
    try {
      const body = toBinary(method.input, create(method.input, { ...request, wait: toDuration(waitMs) }));
      const response = decodeFetched(await this.transport.post(method, body, attempt, leader));
      leader?.note(true);
      return response;
    } catch (error) {
      if (leader && !signal?.aborted && !(error instanceof VarveError && error.detail)) {
        leader.note(false);
        this.transport.avoid(leader.url);
      }
      return undefined;
    } finally {
      attempt.abort();
    }
  }
}

/** Returns the shards that have more records which no transaction holds back. */
function behind({ pages }: Fetched): number[] {
  return pages.filter((p) => [p.hiddenAtTail, p.unstableAtTail].every((held) => p.nextOffset + held < (p.tail ?? Infinity))).map((p) => p.shard);
}

/** Takes the positions of some shards from a newer cursor. The incarnation goes with the first position. */
function merge(cursor: string, newer: string, shards: number[]): string {
  const entries = newer.split(",");
  return cursor.split(",").map((entry, shard) => (shards.includes(shard) ? entries[shard] : entry)).join(",");
}
