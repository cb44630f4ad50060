description: four readers scan 256 MiB each out of object storage
cluster:
  store: minio
  flags: {wal-budget: 128MiB, segment-size: 16MiB} # so that the log cannot keep it
loads:
  - name: archive
    streams: 4
    preload: 256MiB
    cold: true
    scanners: 1
