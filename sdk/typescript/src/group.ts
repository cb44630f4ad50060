import { hasCode, ignoring, VarveError } from "./errors.js";
import { ConsumerService, type GroupMember, type ShardGrant } from "./gen/varve/v1/consumer_pb.js";
import { merge } from "./merge.js";
import { known } from "./options.js";
import { formatCursor, type Place, Reader } from "./reader.js";
import { type StoredRecord, toDuration, toMs } from "./records.js";
import { scope, sleep } from "./signals.js";
import { type CallOptions, pollMs, randomId, type Transport } from "./transport.js";

export interface GroupOptions {
  /** Where to begin in a shard in which the group has no position. The default is "earliest". */
  start?: "earliest" | "latest";
  /** With false, only `commit` moves the position past a record. */
  autoCommit?: boolean;
  /** Continue after records that were deleted before the group read them. Otherwise the loop throws "offset_out_of_range". */
  skipTrimmed?: boolean;
  sessionTimeoutMs?: number;
  /** Ends the loop after its current record, without an error. */
  signal?: AbortSignal;
}

export interface GroupRecord extends StoredRecord {
  /** "namespace/name". */
  stream: string;
}

interface Owned {
  grant: ShardGrant;
  /** After the last record whose loop body has finished, and after any gap that follows it. */
  done: Place;
  /** The offset after that record. */
  recordEnd?: bigint;
  committed?: bigint;
}

const lost = ["unknown_member", "not_assigned"] as const;
const keyOf = ({ stream, shard }: { stream: string; shard: number }) => `${shard} ${stream}`;
const among = (grants: ShardGrant[], { grant }: Owned) => grants.some((g) => keyOf(g) === keyOf(grant) && g.generation === grant.generation);

/** Reports whether only offsets without records lie between the committed position and `done`. */
const isAfterGap = ({ done, recordEnd = 0n, committed }: Owned) => committed !== undefined && recordEnd <= committed && committed < done.offset;

/** Passes aborted and purged records, so that their trim is no loss. Every record that the reader has returned must be finished. */
function passGaps(shards: Owned[], reader: Reader): void {
  for (const owned of shards) {
    const place = reader.places[owned.grant.shard];
    if (place && place.offset > owned.done.offset) owned.done = { ...place };
  }
}

/**
 * Iterates over the records of the shards that this member owns, at least once. It commits and leaves when the loop ends.
 * A record counts as processed when the loop asks for the next, so the one at which you break or throw is delivered again.
 */
export class Group implements AsyncIterable<GroupRecord> {
  #member?: Member;
  #running = false;

  constructor(private readonly transport: Transport, private readonly streams: string[], private readonly name: string, private readonly options: GroupOptions) {}

  /** Stores the position after the last record that was returned. Call it inside the loop. */
  async commit(options: CallOptions = {}): Promise<void> {
    this.transport.checkOptions("commit", options, known.call);
    if (!this.#member) throw new VarveError("unknown_member", "commit was called outside of the group's loop");
    await this.#member.commitCurrent(options);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<GroupRecord> {
    const { signal, sessionTimeoutMs } = this.options;
    const names = { group: `${this.streams[0].split("/")[0]}/${this.name}`, streams: this.streams };
    let incarnations: bigint[] | undefined;
    if (this.#running) throw new TypeError("this member is in another loop: call client.group again for a second one");
    while (!signal?.aborted) {
      const own = { ...names, member: randomId() };
      this.#running = true;
      try {
        const request = { ...own, client: "TypeScript", sessionTimeout: toDuration(sessionTimeoutMs), incarnations };
        let sent = 0;
        const join = () => {
          sent = performance.now();
          return this.transport.call(ConsumerService.method.joinGroup, request, "idempotent", { signal, timeoutMs: incarnations && Infinity });
        };
        const member = (await (incarnations ? join() : this.transport.awaitStream(`the member of ${names.group}`, join, signal)))?.member;
        if (!member) return;
        incarnations = this.streams.map((stream) => member.incarnations[member.streams.indexOf(stream)]);
        this.#member = new Member(this.transport, own, this.options, member, sent);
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
  readonly #owned = new Map<string, Owned>();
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

  async *records(): AsyncGenerator<GroupRecord> {
    const ended = new AbortController();
    const background = [this.#keepAlive(ended.signal), this.#keepCommitting(ended.signal)];
    try {
      while (!this.options.signal?.aborted) {
        if (this.#failure) throw this.#failure;
        this.#round = scope(Infinity, this.options.signal);
        try {
          yield* this.#readAssignment(this.#round.signal);
        } catch (error) {
          if (hasCode(error, "offset_out_of_range")) {
            (error as Error).message += `; to let group ${this.names.group} continue without those records, set skipTrimmed`;
          }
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

  async *#readAssignment(signal: AbortSignal): AsyncGenerator<GroupRecord> {
    const options = { signal, timeoutMs: Infinity };
    if (performance.now() >= this.#validUntil) return sleep(100, signal);
    await this.#followAssignment(options);
    const readers = this.names.streams.flatMap((stream) => {
      const owned = [...this.#owned.values()].filter((o) => o.grant.stream === stream);
      const places: Place[] = [];
      for (const { grant, done } of owned) places[grant.shard] = done;
      const cursor = formatCursor(this.#incarnation(stream), places);
      const reader = { group: this.names.group, member: this.names.member };
      const member = { shards: owned.map((o) => o.grant.shard), clamp: this.options.skipTrimmed ?? false, reader };
      if (owned.length === 0) return [];
      const source = new Reader(this.transport, stream, { ...options, cursor, follow: true }, member);
      source.onDrained = () => passGaps(owned, source);
      return [source];
    });
    for await (const [stored, reader] of merge(readers)) {
      if (signal.aborted || performance.now() >= this.#validUntil) return;
      const record = Object.assign(stored, { stream: reader.stream });
      const [owned, after] = [this.#owned.get(keyOf(record))!, { ...reader.places[record.shard]! }];
      this.#finishCurrent = () => {
        owned.recordEnd = record.offset + 1n;
        owned.done = after;
      };
      yield record;
      this.#finishCurrent();
      this.#finishCurrent = undefined;
    }
    await sleep(Infinity, signal);
  }

  /** Releases the revoked shards, and finds the positions of the new ones. It may be interrupted and repeated. */
  async #followAssignment(options: CallOptions): Promise<void> {
    const state = this.state;
    await this.#autoCommit([...this.#owned.values()].filter((o) => among(state.revoked, o)), options);
    for (const [key, owned] of this.#owned) if (!among(state.assigned, owned)) this.#owned.delete(key);
    while (state.revoked.length > 0 && this.state === state) await this.#heartbeat(0, state.revoked, options.signal);
    for (const [index, stream] of state.streams.entries()) {
      const grants = state.assigned.filter((g) => g.stream === stream && !this.#owned.has(keyOf(g)));
      const found = await this.#send(stream, grants.map(({ shard, generation }) => ({ shard, generation })), options);
      for (const [i, { shard, lineage, offset, startOffset, tail, unstableAtTail }] of found.entries()) {
        const added = shard >= (state.initialShards[index] || Infinity);
        const first = this.options.start === "latest" && !added ? tail - unstableAtTail : startOffset;
        this.#owned.set(keyOf(grants[i]), { grant: grants[i], done: { lineage, offset: offset !== undefined && offset > tail ? tail : offset ?? first }, committed: offset });
      }
    }
    await this.#commit([...this.#owned.values()].filter((o) => o.committed === undefined), options);
  }

  #accept(state: GroupMember, sent: number): void {
    const deleted = this.names.streams.find((stream) => !state.streams.includes(stream));
    if (deleted) throw new VarveError("stream_deleted", `stream ${deleted} was deleted`);
    this.#validUntil = Math.max(this.#validUntil, sent + toMs(state.sessionTimeout));
    const { generation, revoked } = this.state;
    if (state.generation > generation || (state.generation === generation && state.revoked.length < revoked.length)) {
      this.state = state;
      this.#round.abort();
    }
  }

  /** A heartbeat gives up early, so that the next one reaches another broker in time. */
  async #heartbeat(waitMs: number, released: ShardGrant[], signal?: AbortSignal): Promise<void> {
    const uncommitted = [...this.#owned.values()].filter((o) => o.done.offset !== o.committed);
    const finished = uncommitted.map(({ grant, done }) => ({ grant, offset: done.offset }));
    const request = { ...this.names, released, finished, generation: this.state.generation };
    const [sent, timeoutMs] = [performance.now(), toMs(this.state.sessionTimeout) / 4];
    await this.transport.poll(ConsumerService.method.heartbeat, request, { signal, waitMs, timeoutMs }, (r) => r.member!.generation === request.generation)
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
    return this.#commit(this.options.autoCommit === false ? shards.filter(isAfterGap) : shards, options);
  }

  async #commit(shards: Owned[], options: CallOptions): Promise<void> {
    // A stream that fails must not interrupt the commits of the others.
    const results = await Promise.allSettled(this.names.streams.map(async (stream) => {
      const due = shards.filter((o) => o.grant.stream === stream && o.done.offset !== o.committed);
      const commits = due.map(({ grant: { shard, generation }, done }) => ({ shard, generation, ...done }));
      const before = due.map((owned) => owned.committed);
      await this.#send(stream, commits, options);
      due.forEach((owned, i) => {
        const overtaken = owned.committed !== before[i] && owned.committed! > commits[i].offset;
        if (!overtaken) owned.committed = commits[i].offset;
      });
    }));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  #incarnation(stream: string): bigint {
    return this.state.incarnations[this.state.streams.indexOf(stream)];
  }

  async #send(stream: string, commits: ({ shard: number; generation: bigint } & Partial<Place>)[], options: CallOptions) {
    const { group, member } = this.names;
    const request = { group, member, stream, incarnation: this.#incarnation(stream), commits };
    return commits.length > 0 ? (await this.transport.call(ConsumerService.method.commitShards, request, "idempotent", options)).shards : [];
  }
}
