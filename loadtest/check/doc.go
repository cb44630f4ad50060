// Package check judges what a service did by what its clients saw. Each client
// writes down what it asked and what came of it; the [History] of all is held
// against the logs as they are read in the end.
//
//	clients --> Append, Tail, Read --> History --> Check --> Report
//
// # What it finds
//
//	lost          acknowledged, or shown to a reader, and not in the log
//	duplicated    at two places
//	reordered     not at the offset that was told; against its client's order, or
//	              against time; offsets with a gap or a repeat
//	resurrected   a record of one incarnation in another
//	invented      refused for certain, or never given, and there
//	differing     two readers saw different bytes at one offset
//	contradicted  no order of all that was done explains every answer of conditional
//	              appends and CheckTail: they are not linearizable
//
// An append whose outcome is unknown may be in the log once, or not at all.
//
// # Linearizability
//
// The log itself tells where each append took effect, the unknown ones included. So
// only the moments are open: append n lies between the calls of all before it and the
// answers of all after it. Of the appends only those next to an offset that somebody
// observed matter then; these and the observations go to porcupine, a stretch of time
// between two moments of quiet at once. What it has to search is bounded by what was
// observed, not by the length of the log nor by the number of unknown outcomes.
//
// [History.WriteS2] exports a log's history for a checker that others wrote. That one
// also judges fence tokens; here a fence counts only as an observation of the tail.
//
// Memory is a small multiple of the history. Nothing here is safe for concurrent use:
// each client has a History of its own, and [History.Add] brings them together.
//
// Applications do not need this package; they use package sdk.
package check
