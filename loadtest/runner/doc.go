// Package runner puts a workload on a system, measures it, and verifies every record.
//
//	create --> preload --> warm up --> measure --> drain --> read back --> delete
//	                                   + faults
//
// # Latency
//
// At a fixed rate each record is due at a time that is set before the run, and its latency
// counts from then, however late it could be sent. So a stall shows in every record that it
// held up, and not only in the few that were in flight (Gil Tene's "coordinated omission").
// Flat out there is no schedule: latency counts from the send, and the report says so.
//
// # Cost
//
// The runner may share its cores with what it measures. Producers work in bursts of up to
// 64 KiB, and take locks once a burst; nothing is allocated for a record. Flat out, the
// clock too is read once a burst.
//
// Applications do not need this package; they use package sdk.
package runner
