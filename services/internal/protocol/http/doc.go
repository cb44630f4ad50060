// Package http serves streams over plain HTTP, in the Durable Streams protocol
// (github.com/durable-streams/durable-streams). It decodes a request, calls package api, and encodes
// the result. services/docs/http.md describes it for users.
//
// # Invariants
//
//   - Every operation on records names the incarnation that the request was checked against. A cached
//     stream that has been replaced costs a second attempt, never a record of the wrong type.
//   - An offset names its incarnation, shard and lineage, and a read from it names all three.
//   - A request is repeated only if it was certainly not applied, or if it is idempotent.
//   - The body of a response ends at the offset that the response names. In SSE the same holds for
//     each event and its id.
//
// # Live readers
//
// A reader first reads for itself. At the tail it joins the fanout of its shard, which reads and
// encodes each new run of records once for all readers. A fanout keeps a bounded number of bytes and
// never waits for a reader. A reader that falls behind reads for itself again. On the shard's leader,
// an idle fanout has no goroutine. On another broker it waits in a forwarded read.
//
// A fanout reads with the broker's own credential. A reader joins only after a read with its own has
// succeeded, and its context ends when that credential does.
//
// # Memory
//
// A chunk is charged to the server's pool while a fanout keeps it and while a client receives it. A reader
// that waits for memory holds no chunk. It disconnects the clients that have stalled, but not those that
// advance.
//
// # Locks
//
// The set of fanouts, each fanout and each response have a mutex. None is held while another is taken.
// A fanout is woken under its shard's lock, and takes no lock for that.
package http
