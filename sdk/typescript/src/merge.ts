/** Yields the values of several iterators as they arrive. An iterator advances only after its last value was processed. */
export async function* merge<T, Source extends AsyncIterator<T>>(sources: (Source & AsyncIterator<T>)[]): AsyncGenerator<[T, Source]> {
  // Promise.race would keep every value in memory for as long as one source is silent.
  const ready: [Promise<IteratorResult<T>>, Source][] = [];
  let wake = () => {};
  const advance = (source: Source) => {
    const next = source.next();
    const arrive = () => {
      ready.push([next, source]);
      wake();
    };
    next.then(arrive, arrive);
  };
  sources.forEach(advance);
  for (let open = sources.length; open > 0; ) {
    if (ready.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    const [next, source] = ready.shift()!;
    const result = await next;
    if (result.done) open--;
    else {
      yield [result.value, source];
      advance(source);
    }
  }
}
