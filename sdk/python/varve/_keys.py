"""Places keys in shards."""


def shard_of(key: bytes, shards: int) -> int:
    """Returns the shard of a key, as Kafka's default partitioner does with MurmurHash2."""
    if shards == 1:
        return 0
    factor, mask = 0x5BD1E995, 0xFFFFFFFF
    state, whole = 0x9747B28C ^ len(key), len(key) - len(key) % 4
    for start in range(0, whole, 4):
        word = (int.from_bytes(key[start : start + 4], "little") * factor) & mask
        word ^= word >> 24
        state = ((state * factor) ^ (word * factor)) & mask
    if whole < len(key):
        state = ((state ^ int.from_bytes(key[whole:], "little")) * factor) & mask
    state = ((state ^ (state >> 13)) * factor) & mask
    return ((state ^ (state >> 15)) & 0x7FFFFFFF) % shards
