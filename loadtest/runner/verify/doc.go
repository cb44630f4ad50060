// Package verify proves that what was acknowledged is there, at millions of records a
// second. Every value says what it is:
//
//	0        4       8          12         20        28
//	| crc32c | run   | producer | sequence | due, ns | filling ...
//
// Numbers are little-endian, and the checksum covers all that follows it. Each producer has a
// [Ledger] of outcomes; each reader has an [Audit], which is held against the ledgers.
//
//	Stamp.Seal --> system --> Audit.See --+
//	                 +------> Ledger -----+--> Verdict
//
// A record whose outcome is unknown may be there once, or not at all.
//
// Memory is constant while every record is acknowledged and read in the order it was sent,
// and a few bits a record otherwise. Package check judges more (real-time order,
// linearizability), and keeps every record for that.
//
// A Ledger is safe for concurrent use; an Audit belongs to one reader.
//
// Applications do not need this package; they use package sdk.
package verify
