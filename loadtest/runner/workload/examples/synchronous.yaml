description: one producer waits for each acknowledgement before it sends the next record
warmup: 1s
duration: 10s
loads:
  - name: append
    producers: 1
    in_flight: 1
    size: 1KiB
