description: the server is frozen for 15 s, which must show in the latencies
duration: 17s
loads:
  - name: steady
    producers: 1
    consumers: 1
    rate: 500
    in_flight: 2 # timed from the send, only two records would be slow
faults:
  - {kind: pause, at: 1s, for: 15s}
