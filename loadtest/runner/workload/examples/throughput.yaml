description: four producers append 1 KiB records to one stream, flat out
warmup: 2s
duration: 10s
loads:
  - name: append
    producers: 4
    size: 1KiB
