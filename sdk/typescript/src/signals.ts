/** Waits for a time, or until the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = ms < 2 ** 31 ? setTimeout(end, Math.max(ms, 0)) : undefined;
    function end() {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    }
    signal?.addEventListener("abort", end);
    if (signal?.aborted) end();
  });
}

/** Returns a controller that aborts after a time, or with a signal. Abort it to free its timer and its listener. */
export function scope(ms: number, signal?: AbortSignal): AbortController {
  const controller = new AbortController();
  const abort = () => controller.abort();
  signal?.addEventListener("abort", abort);
  if (signal?.aborted) abort();
  void sleep(ms, controller.signal).then(() => {
    signal?.removeEventListener("abort", abort);
    abort();
  });
  return controller;
}
