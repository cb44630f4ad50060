package main

import (
	"fmt"
	"slices"
)

// A row is one figure of a benchmark.
type row struct {
	name      string
	about     string // One line that says what is measured.
	pkg       benchPackage
	benchmark string // Its name without "Benchmark".
	metric    string // The default is [pairs.Figure].
	flags     string // They are passed to the benchmark.
	target    target
	single    bool // The benchmark reports one figure, and no ratios of pairs.
}

// A benchPackage is a package that has benchmarks.
type benchPackage struct {
	dir      string
	tags     string // The build tags that its benchmarks need.
	hasPairs bool   // Its tests have the flag -pairs.
}

var (
	serverPackage = benchPackage{dir: "services/bench", hasPairs: true}
	webPackage    = benchPackage{dir: "loadtest/system/web", tags: "web,system", hasPairs: true}
	racePackage   = benchPackage{dir: "loadtest/peers/race", hasPairs: true}
)

// targetRows are the rows of `make bench`. Together they may take 20 minutes on two cores, so a new one replaces another.
var targetRows = []row{
	{
		name: "wal-bytes", pkg: serverPackage, benchmark: "WALBytes", target: atLeast(0.8),
		about: "rate of the log with 64 KiB batches of 16 shards, against a loop that writes and syncs the same bytes",
	},
	{
		name: "one-append", pkg: serverPackage, benchmark: "OneAppend", target: below(2),
		about: "median time of one append, against an empty call plus one fsync",
	},
	{
		name: "quorum-append", pkg: serverPackage, benchmark: "QuorumAppend", target: atLeast(0.7),
		about: "rate of 1 KiB records on three brokers that share one disk, against a third of one broker's",
	},
	{
		name: "quorum-tail", pkg: serverPackage, benchmark: "QuorumTail", target: below(20),
		about: "p99 of an append to three brokers at half their top rate, against that of a write and fsync",
	},
	{
		name: "tls-append", pkg: serverPackage, benchmark: "TLSAppend", target: atLeast(0.75),
		about: "rate of 1 KiB records from four producers with TLS and a token, against plaintext",
	},
	{
		name: "replay-go", pkg: webPackage, benchmark: "Replay", target: atLeast(0.7),
		about: "rate of a cold replay of 768 MiB from a bucket with 40 ms of latency and 80 MB/s per connection, against one without these limits",
	},
	{
		name: "shared-ack-p99", pkg: serverPackage, benchmark: "SharedArchiveAck", target: below(3),
		about: "p99 of appends to 100 small streams with `--ack archive`, against one PUT plus the upload interval of 100 ms",
	},
	{
		name: "queue-acks", pkg: racePackage, benchmark: "Queue", target: atLeast(3),
		about: "confirmed acks per second of 16 workers, against a NATS JetStream work queue",
	},
	{
		name: "table-puts", pkg: racePackage, benchmark: "Table", metric: "puts", target: atLeast(2),
		about: "puts per second of 64 callers, against NATS KV",
	},
	{
		name: "feed-append", pkg: serverPackage, benchmark: "Feed", target: atLeast(0.6),
		about: "rate of appends to 10,000 sources whose feed keeps up, against no feed",
	},
	{
		name: "transaction-rate", pkg: racePackage, benchmark: "TransactionRate", target: atLeast(0.85),
		about: "rate of a Kafka producer that commits every 100 ms, against one without transactions",
	},
	{
		name: "http-append", pkg: webPackage, benchmark: "HTTPAppend", target: atLeast(0.5),
		about: "rate of HTTP appends to 100 streams on 64 connections, against a `net/http` handler that only reads the body and answers",
	},
	{
		name: "http-sse-p99", pkg: webPackage, benchmark: "HTTPDelivery", target: below(1),
		about: "p99 from the start of an append until each of 1,000 SSE readers has the record, against the reference server",
	},
	{
		name: "recovery", pkg: serverPackage, benchmark: "Recovery", target: atLeast(0.5),
		about: "rate of a start on 1 GiB of log after a kill, against reading the files",
	},
	{
		name: "failover", pkg: serverPackage, benchmark: "Failover", target: below(1),
		about: "longest pause in appends in three kills of the leader, against the lease plus one second",
	},
	{
		name: "restore", pkg: serverPackage, benchmark: "Restore", target: below(1.5),
		about: "time from `varve restore` of 10,000 streams to the first read, without the wait for old deletes, against listing and fetching the same objects",
	},
}

// selectRows returns the named rows, or those of `make bench` if there are no names.
func selectRows(names []string) ([]row, error) {
	if len(names) == 0 {
		return targetRows, nil
	}
	all := slices.Concat(targetRows, streamRows, migrationRows)
	sets := map[string][]row{"streams": streamRows, "migrate": migrationRows}
	var selected []row
	for _, name := range names {
		if set, ok := sets[name]; ok {
			selected = append(selected, set...)
			continue
		}
		i := slices.IndexFunc(all, func(r row) bool { return r.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no row %s: -list shows all rows", name)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}
