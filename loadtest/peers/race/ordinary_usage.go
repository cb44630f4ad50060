package main

import (
	"context"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

// timing is what a step of a run took.
type timing struct {
	seconds float64
	cpu     float64 // seconds of all brokers
}

func (o *ordinaryRun) brokers() []driver.Process {
	return o.system.Processes()[:len(brokersOf(o.system))]
}

func (o *ordinaryRun) timed(step func() error) (timing, error) { return timeStep(o.brokers(), step) }

func timeStep(brokers []driver.Process, step func() error) (timing, error) {
	before, err := cpuOf(brokers)
	if err != nil {
		return timing{}, err
	}
	began := time.Now()
	if err := step(); err != nil {
		return timing{}, err
	}
	seconds := time.Since(began).Seconds()
	after, err := cpuOf(brokers)
	return timing{seconds: seconds, cpu: after - before}, err
}

func cpuOf(brokers []driver.Process) (total float64, _ error) {
	for _, p := range brokers {
		seconds, err := usage.CPUSeconds(p.PID)
		if err != nil {
			return 0, err
		}
		total += seconds
	}
	return total, nil
}

// diskCounts are the counters of a cluster's disk traffic at one moment. One that could not be read is nil.
type diskCounts struct {
	brokers int
	written *uint64 // bytes, of the device that the brokers share
	syncs   *uint64 // of the logs of all brokers
}

// countDisk first writes all dirty pages to the disk, so that a system that does not sync is charged for
// its records too. It asks the device, because the kernel charges a process for a whole folio
// whenever it changes a part of one.
func (o *ordinaryRun) countDisk(ctx context.Context) diskCounts {
	brokers := o.brokers()
	counts := diskCounts{brokers: len(brokers)}
	if v, ok := o.system.(varveThroughKafka); ok {
		counts.syncs = totalSyncs(v.meter.Counters(ctx), len(brokers))
	}
	syncDisks()
	written, err := deviceWritten(brokers[0].Dir)
	if err != nil {
		o.say("warning: the bytes written to the disk are not measured: %v", err)
		return counts
	}
	counts.written = &written
	return counts
}

// totalSyncs returns nil unless every broker has answered.
func totalSyncs(answers map[string]driver.Counters, brokers int) *uint64 {
	if len(answers) != brokers {
		return nil
	}
	var total uint64
	for _, c := range answers {
		total += c.Fsyncs
	}
	return &total
}

// since returns the figures of one broker, for the bytes of records that were sent between two counts.
func (c diskCounts) since(before diskCounts, recordBytes int, seconds float64) figures {
	f := figures{}
	if c.written != nil && before.written != nil {
		f[diskWrites] = float64(*c.written-*before.written) / float64(c.brokers*recordBytes)
	}
	if c.syncs != nil && before.syncs != nil {
		f[syncRate] = float64(*c.syncs-*before.syncs) / float64(c.brokers) / seconds
	}
	return f
}
