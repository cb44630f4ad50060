import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { VarveError } from "./errors.js";
import { Fetcher } from "./fetcher.js";
import type { FetchRequest } from "./gen/varve/v1/whole_stream_pb.js";
import { decodeRecord, type Fetched, type Page } from "./pages.js";
import type { StoredRecord } from "./records.js";
import { readShard } from "./shard.js";
import { sleep } from "./signals.js";
import { type CallOptions, pollMs, type Transport } from "./transport.js";

/** A read begins at `cursor`, or else at `offset`, or else with the `last` records of each shard, or else at `start`. */
export interface ReadOptions extends CallOptions {
  cursor?: string | null;
  /** It needs `shard` if the stream has several. */
  offset?: bigint | number | string;
  /** Read only this shard. Set it again when you continue at the cursor. */
  shard?: number;
  /** End after this many records. */
  limit?: number;
  last?: number;
  start?: "earliest" | "latest" | Date;
  /** Wait at the end until the stream is closed. */
  follow?: boolean;
}

type Response = Pick<Fetched, "cursor" | "pages" | "caughtUp" | "closed">;

/** The fields that a member of a group adds to its requests. */
interface MemberRead {
  shards: number[];
  clamp: boolean;
  reader: { group: string; member: string };
}

/** The next record of a shard. */
export interface Place {
  lineage: bigint;
  offset: bigint;
}

export function formatCursor(incarnation: bigint, places: (Place | undefined)[]): string {
  return `${incarnation}:${Array.from(places, (p) => (p ? `${p.lineage}.${p.offset}` : "")).join(",")}`;
}

function startOf({ cursor, last, start = "earliest" }: ReadOptions): FetchRequest["start"] {
  if (cursor) return { case: "cursor", value: cursor };
  if (last !== undefined || start === "latest") return { case: "beforeTail", value: BigInt(last ?? 0) };
  return start === "earliest" ? { case: undefined } : { case: "time", value: timestampFromDate(start) };
}

/** Iterates over records. Those of a shard are in order, and it continues by itself after a failover. */
export class Reader implements AsyncIterableIterator<StoredRecord> {
  /** By shard. */
  places: (Place | undefined)[] = [];
  /** Only a group sets it. It is called when the next record is asked for and all that were fetched have been returned. */
  onDrained?: () => void;
  readonly #fetcher: Fetcher;
  #start: FetchRequest["start"];
  #incarnation = 0n;
  #pages: Page[] = [];
  #index = 0;
  /** Where each shard's committed records ended when the read first learned that. */
  #ends: (bigint | undefined)[] = [];
  #unfinished?: number[];
  #ended = false;
  #left: number;
  #ahead?: Promise<Response>;
  #filling?: Promise<void>;

  /** Only a group passes `member`. */
  constructor(private readonly transport: Transport, readonly stream: string, private readonly options: ReadOptions, private readonly member?: MemberRead) {
    this.#fetcher = new Fetcher(transport, options);
    this.#start = startOf(options);
    this.#left = options.limit ?? Infinity;
    if (!(this.#left >= 0)) throw new RangeError("limit must not be negative");
    if (options.shard !== undefined) this.#unfinished = [options.shard];
  }

  /** The position after the last record that was returned. Store it to continue later. */
  get cursor(): string | undefined {
    return this.#incarnation ? formatCursor(this.#incarnation, this.places) : this.options.cursor ?? undefined;
  }

  /** Fixes the start now. Otherwise "latest" means the moment of the first iteration. */
  async open(): Promise<void> {
    if (!this.#incarnation) await this.#fillOnce();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<StoredRecord, undefined>> {
    for (;;) {
      if (this.options.signal?.aborted) throw new VarveError("aborted", "the read was aborted", { cause: this.options.signal.reason });
      if (this.#left < 1) return { done: true, value: undefined };
      const page = this.#pages.at(-1);
      if (page) return { value: this.#take(page) };
      this.onDrained?.();
      if (this.#ended) return { done: true, value: undefined };
      await this.#fillOnce();
    }
  }

  #take(page: Page): StoredRecord {
    const record = decodeRecord(page.encoded[this.#index++], page.shard);
    this.#left--;
    const last = this.#index === page.encoded.length;
    this.places[page.shard]!.offset = last ? page.nextOffset : record.offset + 1n;
    if (last) {
      this.#pages.pop();
      this.#index = 0;
    }
    return record;
  }

  /** Fetch takes neither an offset nor a limit, so the first request is a Read. */
  async #readAt(offset: bigint): Promise<Response> {
    const maxRecords = Number.isSafeInteger(this.#left) ? BigInt(this.#left) : undefined;
    const page = await readShard(this.transport, { stream: this.stream, start: { case: "offset", value: offset }, maxRecords }, this.options);
    const places: Place[] = [];
    places[page.shard] = { lineage: page.lineage, offset: page.nextOffset };
    return { cursor: formatCursor(page.incarnation, places), pages: page.encoded.length > 0 ? [page] : [], caughtUp: false, closed: false };
  }

  #fetch(waitMs: number): Promise<Response> {
    if (this.#start.case !== "cursor" && this.options.offset != null) return this.#readAt(BigInt(this.options.offset));
    const request = { stream: this.stream, start: this.#start, shards: this.#unfinished, clamp: false, ...this.member };
    return this.#fetcher.fetch(request, waitMs);
  }

  #fillOnce(): Promise<void> {
    return (this.#filling ??= this.#fill().finally(() => (this.#filling = undefined)));
  }

  async #fill(): Promise<void> {
    const { follow } = this.options;
    const again = () => this.#fetch(follow && this.#incarnation ? pollMs : 0);
    const pending = this.#ahead?.catch(follow ? again : undefined) ?? again();
    this.#ahead = undefined;
    const { cursor, pages, caughtUp, closed } = await pending;
    this.#start = { case: "cursor", value: cursor };
    const [incarnation, entries] = cursor.split(":");
    const places = entries.split(",").map((entry) => {
      const [lineage, offset] = entry.split(".").map(BigInt);
      return entry ? { lineage, offset } : undefined;
    });
    const ended = follow ? closed : caughtUp || this.#finishShards(pages, places);
    if (!caughtUp && !ended && pages.reduce((sum, page) => sum + page.encoded.length, 0) < this.#left) {
      (this.#ahead = this.#fetch(0)).catch(() => {}); // The caller may stop reading.
      await sleep(0); // Node.js sends the request only when its event loop runs.
    }
    for (const page of pages) places[page.shard]!.offset = page.offset;
    this.#incarnation = BigInt(incarnation);
    this.places = places;
    this.#pages = pages;
    this.#ended = ended;
  }

  /**
   * Stops asking for the shards that are at their ends, and reports whether all are.
   * While transactions overlap, the broker never calls a shard caught up.
   */
  #finishShards(pages: Page[], places: (Place | undefined)[]): boolean {
    for (const { shard, tail, hiddenAtTail } of pages) if (tail !== undefined) this.#ends[shard] ??= tail - hiddenAtTail;
    const count = Math.max(places.length, ...pages.map((page) => page.shards));
    const wanted = this.options.shard === undefined ? [...Array(count).keys()] : [this.options.shard];
    const left = wanted.filter((shard) => (places[shard]?.offset ?? 0) < (this.#ends[shard] ?? Infinity));
    if (left.length < count) this.#unfinished = left; // Until a page has told the number of shards, the broker must look for new ones.
    return left.length === 0;
  }
}
