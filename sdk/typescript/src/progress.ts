// Time limits that do not end a transfer while it is making progress.

const step = 64 << 10;

/** The time for one attempt. It lasts at least until `graceMs` after the attempt has last moved bytes. */
export class Attempt {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly #graceMs: number;
  #end: number;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(ms: number, graceMs: number, private readonly outer?: AbortSignal) {
    this.#end = performance.now() + ms;
    this.#graceMs = Math.min(ms, graceMs);
    this.#arm();
    outer?.addEventListener("abort", this.abort);
    if (outer?.aborted) this.abort();
  }

  readonly moved = (): void => {
    this.#end = Math.max(this.#end, performance.now() + this.#graceMs);
  };

  /** Also frees the timer and the listener. */
  readonly abort = (): void => {
    clearTimeout(this.#timer);
    this.outer?.removeEventListener("abort", this.abort);
    this.#controller.abort();
  };

  #arm(): void {
    const end = this.#end;
    const left = Math.max(end - performance.now(), 0);
    if (left < 2 ** 31) this.#timer = setTimeout(() => (this.#end > end ? this.#arm() : this.abort()), left);
  }
}

/** The writing side of a stream of Node.js. */
export interface Sink {
  write(chunk: Uint8Array, written: (error?: Error | null) => void): unknown;
  end(chunk?: Uint8Array): unknown;
}

/** Writes a body, and ends the stream. The stream itself reports errors. */
export function writeInSteps(sink: Sink, body?: Uint8Array, moved?: () => void): void {
  if (!body || body.length <= step) return void sink.end(body);
  sink.write(body.subarray(0, step), (error) => {
    if (error) return;
    moved?.();
    writeInSteps(sink, body.subarray(step), moved);
  });
}

/** Reads the body of a response of fetch. Not every implementation of fetch has streams. */
export async function readInSteps(response: Response, moved?: () => void): Promise<Uint8Array> {
  if (typeof response.body?.getReader !== "function") return new Uint8Array(await response.arrayBuffer());
  const reader = (response.body as ReadableStream<Uint8Array>).getReader();
  const chunks: Uint8Array[] = [];
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    chunks.push(next.value);
    moved?.();
  }
  const all = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    all.set(chunk, offset);
    offset += chunk.length;
  }
  return all;
}
