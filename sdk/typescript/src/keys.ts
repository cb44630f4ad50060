/** Returns a key's MurmurHash2, as Kafka's default partitioner does. The key's shard is this modulo the number of shards. */
export function hashKey(key: Uint8Array): number {
  const factor = 0x5bd1e995;
  const wordAt = (start: number) => key.subarray(start, start + 4).reduceRight((word, byte) => (word << 8) | byte, 0);
  const whole = key.length - (key.length % 4);
  let state = 0x9747b28c ^ key.length;
  for (let start = 0; start < whole; start += 4) {
    const word = Math.imul(wordAt(start), factor);
    state = Math.imul(state, factor) ^ Math.imul(word ^ (word >>> 24), factor);
  }
  if (whole < key.length) state = Math.imul(state ^ wordAt(whole), factor);
  state = Math.imul(state ^ (state >>> 13), factor);
  return (state ^ (state >>> 15)) & 0x7fffffff;
}
