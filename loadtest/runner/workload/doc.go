// Package workload describes a load test: which streams, who writes and reads them, how
// fast and how long, on what cluster, and what goes wrong meanwhile.
//
//	name: orders
//	duration: 30s
//	loads:
//	  - {producers: 4, rate: 20000, size: 1KiB, consumers: 2}
//
// Files are strict YAML: an unknown field is an error. The README of loadtest is their
// reference. The examples are part of the program, and [Open] finds them by name.
//
// Applications do not need this package; they use package sdk.
package workload
