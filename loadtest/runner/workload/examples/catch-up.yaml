description: one reader catches up on 1 GiB that was just written
loads:
  - name: backlog
    preload: 1GiB
    scanners: 1
