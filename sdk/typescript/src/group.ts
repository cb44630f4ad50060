import { hasCode, ignoring, VarveError } from "./errors.js";
import { ConsumerService, type GroupMember, type ShardGrant } from "./gen/varve/v1/consumer_pb.js";
import { formatCursor, type Place, Reader } from "./reader.js";
import { type StoredRecord, toDuration, toMs } from "./records.js";
import { scope, sleep } from "./signals.js";
import { type CallOptions, pollMs, randomId, type Transport } from "./transport.js";

export interface GroupOptions {
  /** Where to begin in a shard in which the group has no position. The default is "earliest". */
  start?: "earliest" | "latest";
  /** With false, only `commit` stores positions. */
  autoCommit?: boolean;
  sessionTimeoutMs?: number;
  /** Ends the loop after its current record, without an error. */
  signal?: AbortSignal;
}

interface Owned {
  grant: ShardGrant;
  /** After the last record whose loop body has finished. */
  done: Place;
  committed?: bigint;
}

const lost = ["unknown_member", "not_assigned"] as const;
const among = (grants: ShardGrant[], { grant }: Owned) => grants.some((g) => g.shard === grant.shard && g.generation === grant.generation);

/**
 * Iterates over the records of the shards that this member owns, at least once. It commits and leaves when the loop ends.
 * A record counts as processed when the loop asks for the next, so the one at which you break or throw is delivered again.
 */
export class Group implements AsyncIterable<StoredRecord> {
  #member?: Member;
  #running = false;

  constructor(private readonly transport: Transport, private readonly stream: string, private readonly name: string, private readonly options: GroupOptions) {}

  /** Stores the position after the last record that was returned. Call it inside the loop. */
  async commit(options: CallOptions = {}): Promise<void> {
    if (!this.#member) throw new VarveError("unknown_member", "commit was called outside of the group's loop");
    await this.#member.commitCurrent(options);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<StoredRecord> {
    const { signal, sessionTimeoutMs } = this.options;
    const names = { group: `${this.stream.split("/")[0]}/${this.name}`, streams: [this.stream] };
    let incarnations: bigint[] | undefined;
    if (this.#running) throw new TypeError("this member is in another loop: call client.group again for a second one");
    while (!signal?.aborted) {
      const own = { ...names, member: randomId() };
      this.#running = true;
      try {
        const request = { ...own, client: "TypeScript", sessionTimeout: toDuration(sessionTimeoutMs), incarnations };
        const sent = performance.now();
        const { member } = await this.transport.call(ConsumerService.method.joinGroup, request, "idempotent", { signal, timeoutMs: incarnations && Infinity });
        incarnations = member!.incarnations;
        this.#member = new Member(this.transport, own, this.options, member!, sent);
        yield* this.#member.records();
      } catch (error) {
        if (hasCode(error, "aborted")) return;
        if (!hasCode(error, ...lost)) throw error;
        this.transport.warn(`the member of ${names.group} joins again`, error);
      } finally {
        this.#member = undefined;
        // An interrupted join may have succeeded. If this fails, the member expires.
        await this.transport.call(ConsumerService.method.leaveGroup, own, "idempotent", { timeoutMs: 5000 }).catch(() => {});
        this.#running = false;
      }
    }
  }
}

/** One membership, from its join to its end. */
class Member {
  readonly #owned = new Map<number, Owned>();
  /** It aborts when the assignment changes. */
  #round = new AbortController();
  /** Afterwards, another member may own the shards. */
  #validUntil = 0;
  #failure?: Error;
  #finishCurrent?: () => void;

  constructor(
    private readonly transport: Transport, private readonly names: { group: string; streams: string[]; member: string },
    private readonly options: GroupOptions, private state: GroupMember, sent: number,
  ) {
    this.#accept(state, sent);
  }

  async *records(): AsyncGenerator<StoredRecord> {
    const ended = new AbortController();
    const background = [this.#keepAlive(ended.signal), this.#keepCommitting(ended.signal)];
    try {
      while (!this.options.signal?.aborted) {
        if (this.#failure) throw this.#failure;
        this.#round = scope(Infinity, this.options.signal);
        try {
          yield* this.#readAssignment(this.#round.signal);
        } catch (error) {
          if (!hasCode(error, "aborted")) throw error;
        } finally {
          this.#round.abort();
        }
      }
    } finally {
      await this.#autoCommit([...this.#owned.values()], {}).catch(ignoring(...lost, "stream_deleted", "not_found")).finally(async () => {
        ended.abort();
        await Promise.all(background);
      });
    }
  }

  async commitCurrent(options: CallOptions): Promise<void> {
    this.#finishCurrent?.();
    await this.#commit([...this.#owned.values()], options);
  }

  async *#readAssignment(signal: AbortSignal): AsyncGenerator<StoredRecord> {
    const options = { signal, timeoutMs: Infinity };
    if (performance.now() >= this.#validUntil) return sleep(100, signal);
    await this.#followAssignment(options);
    const places: Place[] = [];
    for (const [shard, { done }] of this.#owned) places[shard] = done;
    const cursor = formatCursor(this.state.incarnations[0], places);
    const reader = new Reader(this.transport, this.names.streams[0], { ...options, cursor, follow: true }, [...this.#owned.keys()]);
    for await (const record of this.#owned.size > 0 ? reader : []) {
      if (performance.now() >= this.#validUntil) return;
      const [owned, after] = [this.#owned.get(record.shard)!, { ...reader.places[record.shard]! }];
      this.#finishCurrent = () => (owned.done = after);
      yield record;
      this.#finishCurrent();
    }
    await sleep(Infinity, signal);
  }

  /** Releases the revoked shards, and finds the positions of the new ones. It may be interrupted and repeated. */
  async #followAssignment(options: CallOptions): Promise<void> {
    const state = this.state;
    await this.#autoCommit([...this.#owned.values()].filter((o) => among(state.revoked, o)), options);
    for (const [shard, owned] of this.#owned) if (!among(state.assigned, owned)) this.#owned.delete(shard);
    while (state.revoked.length > 0 && this.state === state) await this.#heartbeat(0, state.revoked, options.signal);
    const grants = state.assigned.filter((g) => !this.#owned.has(g.shard));
    const found = await this.#send(grants.map(({ shard, generation }) => ({ shard, generation })), options);
    for (const [i, { shard, lineage, offset, startOffset, tail, unstableAtTail }] of found.entries()) {
      const added = state.initialShards.some((n) => n > 0 && shard >= n);
      const first = this.options.start === "latest" && !added ? tail - unstableAtTail : startOffset;
      this.#owned.set(shard, { grant: grants[i], done: { lineage, offset: offset ?? first }, committed: offset });
    }
    await this.#commit([...this.#owned.values()].filter((o) => o.committed === undefined), options);
  }

  #accept(state: GroupMember, sent: number): void {
    if (state.incarnations.length === 0) throw new VarveError("stream_deleted", `stream ${this.names.streams[0]} was deleted`);
    this.#validUntil = Math.max(this.#validUntil, sent + toMs(state.sessionTimeout));
    const { generation, revoked } = this.state;
    if (state.generation > generation || (state.generation === generation && state.revoked.length < revoked.length)) {
      this.state = state;
      this.#round.abort();
    }
  }

  /** A heartbeat gives up early, so that the next one reaches another broker in time. */
  async #heartbeat(waitMs: number, released: ShardGrant[], signal?: AbortSignal): Promise<void> {
    const request = { ...this.names, released, generation: this.state.generation, wait: toDuration(waitMs) };
    const [sent, timeoutMs] = [performance.now(), toMs(this.state.sessionTimeout) / 4];
    await this.transport.call(ConsumerService.method.heartbeat, request, "idempotent", { signal, waitMs, timeoutMs })
      .then(({ member }) => this.#accept(member!, sent), ignoring("deadline_exceeded"));
  }

  async #keepAlive(signal: AbortSignal): Promise<void> {
    try {
      for (;;) await this.#heartbeat(Math.min(pollMs, toMs(this.state.sessionTimeout) / 4), [], signal);
    } catch (error) {
      this.#failure = error as Error;
      this.#round.abort();
    }
  }

  async #keepCommitting(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#autoCommit([...this.#owned.values()], { signal }).catch(ignoring(...lost, "aborted"))
        .catch((error) => this.transport.warn(`a commit of ${this.names.group} failed`, error));
      await sleep(1000, signal);
    }
  }

  #autoCommit(shards: Owned[], options: CallOptions): Promise<void> {
    return this.#commit(this.options.autoCommit === false ? [] : shards, options);
  }

  async #commit(shards: Owned[], options: CallOptions): Promise<void> {
    const due = shards.filter((o) => o.done.offset !== o.committed);
    const commits = due.map(({ grant: { shard, generation }, done }) => ({ shard, generation, ...done }));
    await this.#send(commits, options);
    due.forEach((owned, i) => (owned.committed = commits[i].offset));
  }

  async #send(commits: ({ shard: number; generation: bigint } & Partial<Place>)[], options: CallOptions) {
    const { group, member, streams: [stream] } = this.names;
    const request = { group, member, stream, incarnation: this.state.incarnations[0], commits };
    return commits.length > 0 ? (await this.transport.call(ConsumerService.method.commitShards, request, "idempotent", options)).shards : [];
  }
}
