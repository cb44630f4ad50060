package meta

import "time"

// A table recognizes a repeated write by a header of the record that the first attempt stored.
// Compaction keeps a record with that header for RequestLifetime, whatever the stream's
// compaction lag is.
const (
	RequestHeader = "varve-request"
	RetryWindow   = 10 * time.Minute
	// RequestLifetime adds the amount by which the verified clocks of two leaders may differ.
	RequestLifetime = RetryWindow + 2*time.Minute
)
