description: a hundred consumers follow one live stream
warmup: 2s
duration: 10s
loads:
  - name: live
    producers: 1
    consumers: 100
    rate: 1000
    size: 1KiB
