// Package redis runs Redis and drives its streams with go-redis: pipelines of XADD, and
// XREAD. The append-only file is on, as without it a killed server forgets its streams.
//
// Several nodes are a primary and its replicas, and each pipeline ends with a WAIT for a
// majority. WAIT says that replicas have a record, not that it is on their disks, so only a
// single node can be run with an fsync before each acknowledgement.
//
// The server is the redis-server in PATH, or Debian's.
//
// Applications do not need this package; they use package sdk.
package redis
