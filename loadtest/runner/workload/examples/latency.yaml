description: acknowledgement and end-to-end latency at a steady 10,000 records a second
warmup: 2s
duration: 10s
loads:
  - name: steady
    producers: 4
    consumers: 1
    rate: 10000
    size: 1KiB
