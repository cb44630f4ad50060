// Lets concurrent calls share a request. A batch makes one attempt. If that fails, each caller goes on alone,
// so that its retries and its error are its own.

import { VarveError } from "./errors.js";
import { sleep } from "./signals.js";

const maxItems = 1000;
/** Proxies often refuse a request of more than 1 MiB. */
const maxBytes = 256 << 10;
/** The longest that a batch waits for the answer to the one before it. */
const maxHoldMs = 5;

/** Describes the calls that may share a request. */
export interface Lane<T, R> {
  name: string;
  /** Returns a result for each item. The signal aborts when all callers have left. */
  send(items: T[], signal: AbortSignal): Promise<R[]>;
  /** Returns the result of an item that has none from the server. */
  failure(mayHaveApplied: boolean): R;
}

/** The batches of a client. */
export class Batches {
  /** The newest unanswered batch of each lane. */
  readonly #newest = new Map<string, unknown>();

  /** Adds an item to the next batch of a lane. The signal removes the item, unless it has been sent. */
  join<T, R>(lane: Lane<T, R>, item: T, size: number, signal?: AbortSignal): Promise<R> {
    const newest = this.#newest.get(lane.name) as Batch<T, R> | undefined;
    if (newest?.hasSpace(size)) return newest.add(item, size, signal);
    const batch = new Batch(lane, newest?.answered);
    this.#newest.set(lane.name, batch);
    void batch.answered.then(() => this.#newest.get(lane.name) === batch && this.#newest.delete(lane.name));
    return batch.add(item, size, signal);
  }
}

interface Call<T, R> {
  item: T;
  end: (result: R) => void;
}

/** One request. It takes items while the request before it is outstanding. */
class Batch<T, R> {
  readonly answered: Promise<void>;
  /** Those whose callers are waiting. */
  readonly #calls = new Set<Call<T, R>>();
  readonly #abandoned = new AbortController();
  #size = 0;
  #sent = false;

  constructor(private readonly lane: Lane<T, R>, previous?: Promise<void>) {
    this.answered = hold(previous).then(() => this.#send());
  }

  hasSpace(size: number): boolean {
    return !this.#sent && this.#calls.size < maxItems && this.#size + size <= maxBytes;
  }

  add(item: T, size: number, signal?: AbortSignal): Promise<R> {
    return new Promise((resolve) => {
      const end = (result: R) => {
        signal?.removeEventListener("abort", abort);
        this.#calls.delete(call);
        resolve(result);
      };
      const abort = () => {
        end(this.lane.failure(this.#sent));
        if (this.#sent && this.#calls.size === 0) this.#abandoned.abort();
      };
      const call = { item, end };
      this.#calls.add(call);
      this.#size += size;
      signal?.addEventListener("abort", abort);
      if (signal?.aborted) abort();
    });
  }

  async #send(): Promise<void> {
    this.#sent = true;
    const calls = [...this.#calls];
    if (calls.length === 0) return;
    try {
      const results = await this.lane.send(calls.map((call) => call.item), this.#abandoned.signal);
      calls.forEach((call, i) => call.end(results[i] ?? this.lane.failure(true)));
    } catch (error) {
      for (const call of calls) call.end(this.lane.failure(!(error instanceof VarveError) || error.mayHaveApplied));
    }
  }
}

async function hold(previous?: Promise<void>): Promise<void> {
  if (!previous) return;
  const waiting = new AbortController();
  await Promise.race([previous, sleep(maxHoldMs, waiting.signal)]);
  waiting.abort();
}
