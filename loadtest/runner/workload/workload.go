package workload

import "time"

// Workload is one load test. Zero values are filled in by [Workload.Resolve].
type Workload struct {
	Name        string `yaml:"name"`
	Description string `yaml:"description,omitempty"`

	// Warmup runs before Duration, and is verified but not measured.
	Warmup time.Duration `yaml:"warmup,omitempty"`
	// Duration is how long is measured. With 0 the run lasts until producers have sent their
	// Records, consumers have them, and each scanner has read its stream once.
	Duration time.Duration `yaml:"duration,omitempty"`
	// Timeout is how long the runner waits for a system that makes no progress before or after
	// the measured part. Default 1 min.
	Timeout time.Duration `yaml:"timeout,omitempty"`
	// Connections are shared by all clients in turn. Default: one each, at most 16.
	Connections int `yaml:"connections,omitempty"`
	// Seed decides sizes, keys and contents of records, and what a power loss tears.
	Seed uint64 `yaml:"seed,omitempty"`
	// History writes down every operation and checks linearizability. It takes memory for each
	// record, so the workload must be bounded to MaxHistory of them.
	History bool `yaml:"history,omitempty"`

	Loads   []Load  `yaml:"loads"` // all run at once
	Cluster Cluster `yaml:"cluster,omitempty"`
	Faults  []Fault `yaml:"faults,omitempty"`
}

// Load is a set of like streams and their clients. It has figures of its own in the report.
type Load struct {
	Name    string `yaml:"name,omitempty"`
	Streams int    `yaml:"streams,omitempty"` // default 1
	Shards  int    `yaml:"shards,omitempty"`  // of each stream; default 1

	Producers int `yaml:"producers,omitempty"` // of each stream
	Consumers int `yaml:"consumers,omitempty"` // of each stream; each follows all of it
	Scanners  int `yaml:"scanners,omitempty"`  // of each stream; each reads from start to end, again and again

	// Rate is records a second, of all producers together. With 0 they go flat out.
	Rate float64 `yaml:"rate,omitempty"`
	// Records is how many all producers together send, in a workload without a Duration.
	Records uint64 `yaml:"records,omitempty"`
	// InFlight is how many records of a producer may be without an answer; 1 makes it
	// synchronous. Default: its share of 32 MiB, from 1 to 16384.
	InFlight int `yaml:"in_flight,omitempty"`

	Size    Size   `yaml:"size,omitempty"`    // of values; default 1 KiB
	Payload string `yaml:"payload,omitempty"` // "random" (default) or "text", which compresses
	Keys    Keys   `yaml:"keys,omitempty"`

	Ack         string        `yaml:"ack,omitempty"`         // "none", "leader", "quorum" (default) or "archive"
	Compression string        `yaml:"compression,omitempty"` // "none" (default) or "zstd"
	BatchBytes  Bytes         `yaml:"batch_bytes,omitempty"` // default: the client library's
	Linger      time.Duration `yaml:"linger,omitempty"`      // default: the client library's

	// Preload is how much is written to each stream before the run.
	Preload Bytes `yaml:"preload,omitempty"`
	// Cold has the preload in object storage before the run begins.
	Cold bool `yaml:"cold,omitempty"`
}

// Keys says which keys records have.
type Keys struct {
	Count        uint64 `yaml:"count,omitempty"`        // of different ones; 0: records have none
	Distribution string `yaml:"distribution,omitempty"` // "uniform" (default) or "zipf"
}

// Cluster is the Varve cluster that is started for the run.
type Cluster struct {
	Nodes int `yaml:"nodes,omitempty"` // each has a copy of every shard; default 1
	// Store is "dir", a directory, or "minio". Default: "minio" if a fault needs it.
	Store string `yaml:"store,omitempty"`
	// Flags of `varve server`, without dashes. All others keep their defaults.
	Flags map[string]string `yaml:"flags,omitempty"`
}
