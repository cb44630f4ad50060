package main

import (
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/runner/workload"
)

// trial names a workload. It is the same for every entrant.
type trial string

const (
	append1KiB  trial = "append-1KiB"
	synchronous trial = "sync"
	paced       trial = "paced"
	fanOut100   trial = "fan-out-100"
	catchUp     trial = "catch-up"
	manyStreams trial = "streams"
	idle        trial = "idle"
	creation    trial = "create"

	// These trials compare with Apache Kafka.
	topicAppend    trial = "topic-append"
	topicPaced     trial = "topic-paced"
	topicCatchUp   trial = "topic-catch-up"
	topicStart     trial = "topic-start"
	topicFailover  trial = "topic-failover"
	topicJava      trial = "topic-java"
	topicCreation  trial = "topic-create"
	manyPartitions trial = "topic-partitions"

	// These trials compare with Apache Kafka over TLS, under the loads of package ordinary.
	ordinarySmall     trial = "ordinary-small"
	ordinarySustained trial = "ordinary-sustained"
	ordinaryReplay    trial = "ordinary-replay" // It reads the records of ordinarySustained.
	ordinaryEvents    trial = "ordinary-events"
	ordinaryCatchUp   trial = "ordinary-catch-up"

	// This trial compares with other servers of the Durable Streams protocol. One run has all loads of package durable.
	httpStreams trial = "http"
)

const (
	producers = 4
	// window is the records that a producer has in flight. It suits NATS: with 4,000, the
	// most that its library allows by default, three nodes are about a tenth slower.
	window = 1000
	// deliveries is how many records all readers of a fan-out get together, for each second
	// of the duration. The run lasts until they have them.
	deliveries = 300_000

	partitionCount = 12
	keyCount       = 1 << 30 // enough for an even spread over any number of partitions
)

// isPaced reports whether the trial runs at half of the rate that append1KiB or topicAppend has shown.
func (t trial) isPaced() bool { return t == paced || t == topicPaced }

// isKafka reports whether the trial belongs to the comparison with Apache Kafka.
func (t trial) isKafka() bool { return strings.HasPrefix(string(t), "topic-") || t.isOrdinary() }

// isOrdinary reports whether the trial uses TLS and a load of package ordinary.
func (t trial) isOrdinary() bool { return strings.HasPrefix(string(t), "ordinary-") }

// rounds is how often each entrant runs the trial.
func (t trial) rounds(o options) int {
	if t == ordinarySustained {
		return 1
	}
	return o.rounds
}

// needsWarmJVM reports whether the trial measures Kafka's speed, and not its start or its timeouts.
func (t trial) needsWarmJVM() bool { return t.isKafka() && t != topicStart && t != topicFailover }

// ours is the entrant that the trial compares with the others.
func (t trial) ours() entrant {
	if t.isKafka() {
		return varveKafka
	}
	return varve
}

// workload is the trial on so many nodes; rate, in records a second, is for the paced ones.
// An ordinary trial and httpStreams use only the description of the cluster.
func (t trial) workload(o options, nodes int, rate float64) workload.Workload {
	w := workload.Workload{
		Name: string(t), Warmup: o.duration / 5, Duration: o.duration, Timeout: 2 * time.Minute,
		Cluster: workload.Cluster{Nodes: nodes, Store: o.store},
	}
	load := workload.Load{Streams: 1, Producers: producers, InFlight: window, Size: workload.Fixed(1 << 10)}
	if t.isKafka() {
		// The default window of 32 MiB is also the default buffer of Kafka's Java producer.
		load.Shards, load.InFlight = partitionCount, 0
	}
	switch t {
	case synchronous:
		load.Producers, load.InFlight = 1, 1
	case paced:
		load.Rate = rate
	case topicAppend, topicPaced:
		// Varve's log grows to its budget and archiving begins, and Kafka's kernel begins to write back.
		w.Warmup += time.Duration(o.scale * float64(8*time.Second))
		load.Rate = rate
	case fanOut100:
		w.Warmup, w.Duration = 0, 0
		load.Producers, load.InFlight, load.Consumers = 1, 256, 100
		load.Records = max(1, uint64(deliveries*o.duration.Seconds())/uint64(load.Consumers))
	case catchUp, topicCatchUp:
		w.Warmup, w.Duration = 0, 0
		load.Producers, load.Scanners, load.Preload = 0, 1, workload.Bytes(o.scale*(1<<30))
	case topicFailover:
		load.Producers, load.Rate, load.Keys.Count = 1, 1000, keyCount
	case manyPartitions:
		// Kafka acknowledges in bursts that can lie further apart than a timed run lasts.
		w.Warmup, w.Duration, w.Connections = 0, 0, producers
		load.Records = max(producers, uint64(o.scale*300_000))
		load.Preload = 1 << 20 // Varve makes a partition's replicas at its first append, and Kafka with the topic.
		load.Streams, load.Shards, load.Producers, load.Keys.Count = max(1, int(o.scale*100)), 50, 1, keyCount
	case httpStreams:
		if nodes > 1 {
			w.Cluster.Store = "minio" // Ursula archives to MinIO too.
		}
	case manyStreams:
		w.Warmup += time.Duration(o.scale * float64(8*time.Second)) // the first record of each stream is slow
		load.Streams, load.Producers, load.InFlight = max(1, int(o.scale*10_000)), 1, 1
	}
	w.Loads = []workload.Load{load}
	return w
}
