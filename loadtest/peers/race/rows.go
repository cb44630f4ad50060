package main

import (
	"fmt"
	"slices"

	"github.com/varve-io/varve/loadtest/peers/nats"
)

// row is the ratio of Varve's figure to a rival's. If the rival is NATS under its own tool,
// NATS under our driver stands in Varve's place.
type row struct {
	trial  trial
	metric metric
	nodes  int
	rival  entrant // varve itself for its own figure
	reach  float64 // the least or the most that the ratio may be; 0 for none
}

// ordinaryRows are the rows against Apache Kafka with TLS.
func ordinaryRows() []row {
	return []row{
		{ordinarySmall, recordCPU, 3, kafkaDefault, 0.7},
		{ordinarySmall, readRate, 3, kafkaDefault, 1},
		{ordinarySmall, replayCPU, 3, kafkaDefault, 0.8},
		{ordinarySustained, readP99, 3, kafkaDefault, 0.7},
		{ordinaryReplay, readRate, 3, kafkaDefault, 1},
		{ordinaryReplay, recordCPU, 3, kafkaDefault, 1.2},
		{ordinaryEvents, appendRate, 3, kafkaDefault, 1.3},
		{ordinaryCatchUp, readRate, 3, kafkaDefault, 1.3},
		{ordinaryCatchUp, processor, 3, kafkaDefault, 0.6},
		{ordinarySmall, diskWrites, 3, kafkaDefault, 0},
		{ordinarySustained, diskWrites, 3, kafkaDefault, 0},
		{ordinarySmall, syncRate, 3, varveKafka, 0},
		{ordinarySustained, syncRate, 3, varveKafka, 0},
	}
}

// httpRows are the rows against the other servers of the Durable Streams protocol.
func httpRows() []row {
	return []row{
		{httpStreams, fewRate, 3, ursulaAlways, 3},
		{httpStreams, fewP99, 3, ursulaAlways, 0},
		{httpStreams, fewMemory, 3, ursulaAlways, 0},
		{httpStreams, manyRate, 3, ursulaAlways, 2.5},
		{httpStreams, manyP99, 3, ursulaAlways, 0.5},
		{httpStreams, manyMemory, 3, ursulaAlways, 0.7},
		{httpStreams, createCPU, 3, ursulaAlways, 0.7},
		{httpStreams, firstRead, 3, ursulaAlways, 0},
		{httpStreams, repeatedRead, 3, ursulaAlways, 1},

		{httpStreams, fewRate, 1, electricAlways, 1},
		{httpStreams, fewP99, 1, electricAlways, 0},
		{httpStreams, fewMemory, 1, electricAlways, 0},
		{httpStreams, manyRate, 1, electricAlways, 0},
		{httpStreams, manyP99, 1, electricAlways, 0},
		{httpStreams, manyMemory, 1, electricAlways, 6},
		{httpStreams, createCPU, 1, electricAlways, 0},
		{httpStreams, firstRead, 1, electricAlways, 0},
		{httpStreams, repeatedRead, 1, electricAlways, 0.6},
	}
}

// traceRow is the name of the one row that compares nothing.
const traceRow = "acks-before-fsync"

// kafkaRows are the rows against Apache Kafka in plaintext.
func kafkaRows() []row {
	return []row{
		{topicAppend, appendRate, 3, kafkaAlways, 2},
		{topicAppend, appendRate, 3, kafkaDefault, 1},
		{topicAppend, appendRate, 3, varve, 0.8},
		{topicAppend, processor, 3, kafkaAlways, 0.7},
		{topicAppend, processor, 3, kafkaDefault, 0.7},
		{topicAppend, memory, 3, kafkaDefault, 0.25},
		{topicPaced, ackP99, 3, kafkaAlways, 0.5},
		{topicCatchUp, readRate, 3, kafkaDefault, 1},
		{topicCatchUp, processor, 3, kafkaDefault, 1.5},
		{topicJava, appendRate, 3, kafkaAlways, 0},
		{topicJava, appendRate, 3, kafkaDefault, 1.2},
		{manyPartitions, appendRate, 3, kafkaDefault, 2},
		{topicCreation, appendRate, 3, kafkaDefault, 0},
		{topicStart, downtime, 3, kafkaDefault, 0.25},
		{topicFailover, pause, 3, kafkaDefault, 0.5},
	}
}

// natsRows are the rows against NATS and the bare disk.
func natsRows() []row {
	rows := []row{
		{append1KiB, appendRate, 1, natsAlways, 30},
		{append1KiB, appendRate, 1, natsDefault, 0},
		{append1KiB, appendRate, 3, natsAlways, 4},
		{append1KiB, appendRate, 3, natsDefault, 0},
		{synchronous, ackP50, 3, natsAlways, 0.55},
		{synchronous, ackP99, 3, natsAlways, 0.8},
		{paced, ackP99, 3, natsAlways, 0.3},
		{manyStreams, appendRate, 1, natsAlways, 10},
		{creation, appendRate, 3, natsDefault, 0},
		{catchUp, readRate, 1, natsDefault, 2},
		{fanOut100, readRate, 1, natsDefault, 1.3},
		{idle, memory, 1, natsDefault, 2},
		{append1KiB, memory, 1, natsDefault, 0},
		{append1KiB, anonymous, 1, natsDefault, 1},
		{append1KiB, memory, 3, natsDefault, 1},
		{manyStreams, memory, 1, natsAlways, 1},
		{append1KiB, appendRate, 1, bareDisk, 0.8},
		{append1KiB, appendRate, 3, bareDisk, 0.8},
	}
	throughput := slices.Clone(rows[:4])
	for _, p := range []nats.Publishing{nats.Atomic, nats.Fast} {
		for _, r := range throughput {
			r.rival.publishing, r.reach = p, 0
			rows = append(rows, r)
		}
	}
	for _, r := range throughput {
		r.rival.ownTool, r.reach = true, 0.8
		rows = append(rows, r)
	}
	return rows
}

// chosen are the rows that the flags ask for, each name once.
func chosen(o options) (rows []row) {
	all := slices.Concat(httpRows(), ordinaryRows(), kafkaRows(), natsRows())
	for _, r := range all {
		matches := o.only.MatchString(r.name())
		if o.alone {
			r.rival, r.reach = r.trial.ours(), 0
			matches = matches || o.only.MatchString(r.name())
		}
		if o.peerAlone {
			r.reach = 0
			matches = matches && r.rival.system != varve.system
		}
		if matches && !slices.ContainsFunc(rows, func(other row) bool { return other.name() == r.name() }) {
			rows = append(rows, r)
		}
	}
	return rows
}

func (r row) name() string {
	if r.rival.ownTool {
		return fmt.Sprintf("driver/%s/%d-node/%s", r.metric, r.nodes, r.rival)
	}
	return fmt.Sprintf("%s/%s/%d-node/%s", r.trial, r.metric, r.nodes, r.rival)
}

// entries are the two sides of the row. They are the same if only one system runs.
func (r row) entries(o options) (ours, theirs entry) {
	h := heat{trial: r.trial, nodes: r.nodes}
	if r.trial.isPaced() {
		h.pacer = r.rival
	}
	ours, theirs = entry{h, r.trial.ours()}, entry{h, r.rival}
	if o.peerAlone {
		return theirs, theirs
	}
	if r.rival.ownTool {
		ours.entrant = r.rival
		ours.ownTool = false
	}
	return ours, theirs
}
