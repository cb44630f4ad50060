description: keyed orders, compressed logs, small streams and a replay, all at once
warmup: 2s
duration: 20s
loads:
  - name: orders
    shards: 4
    producers: 2
    consumers: 2
    rate: 2000
    size: {min: 200B, max: 2KiB}
    keys: {count: 100000, distribution: zipf}
  - name: logs
    producers: 2
    consumers: 1
    rate: 10000
    size: {min: 64B, max: 8KiB, distribution: log-uniform}
    payload: text
    compression: zstd
    batch_bytes: 1MiB
    linger: 20ms
    ack: leader
  - name: devices
    streams: 200
    producers: 1
    rate: 400
    size: 100B
  - name: replay
    preload: 128MiB
    cold: true
    scanners: 1
