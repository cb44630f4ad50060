description: three nodes go through every kind of fault, and the history is checked
warmup: 1s
duration: 70s
history: true
cluster:
  nodes: 3
  flags: {wal-budget: 64MiB, segment-age: 1s} # so that the object store is in use all the time
loads:
  - name: orders
    shards: 3
    producers: 3
    consumers: 1
    rate: 1000
    size: 512B
    keys: {count: 1000}
faults:
  - {kind: kill, at: 2s, for: 4s, nodes: [1]}
  - {kind: pause, at: 11s, for: 5s, nodes: [2]}
  - {kind: partition, at: 21s, for: 5s, nodes: [3]}
  - {kind: disk-full, at: 31s, for: 3s, nodes: [1]}
  - {kind: clock-jump, at: 37s, for: 3s, nodes: [2], by: -1h}
  - {kind: store-slow, at: 41s, for: 3s, by: 500ms}
  - {kind: store-failing, at: 45s, for: 3s, share: 0.5}
  - {kind: store-gone, at: 49s, for: 3s}
  - {kind: power-loss, at: 56s, for: 1s}
