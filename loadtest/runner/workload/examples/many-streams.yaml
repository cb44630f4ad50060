description: 10,000 small streams, each with a producer that sends a record every two seconds
warmup: 6s
duration: 10s
loads:
  - name: devices
    streams: 10000
    producers: 1
    rate: 5000
    size: 200B
