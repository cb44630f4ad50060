package main

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/peers/internal/durable"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

const (
	// warmUpStreams is enough to reach every Raft group of Ursula, and every link between two nodes.
	warmUpStreams = 200

	fewWriters  = 100
	manyWriters = 2000
	// leastCreations take several of the ticks of 10 ms in which the kernel counts processor time.
	leastCreations = 200

	// readStreams is large enough for one pass over them to be measured.
	readStreams = 256
	readRecords = 256
)

// httpRun is the loads of httpStreams on one running system.
type httpRun struct {
	options
	endpoint durable.Endpoint
	nodes    []driver.Process
	say      func(format string, args ...any)
	figures  figures
}

// measure runs the loads one after another. It gives figures only if exactly the acknowledged records were read.
func (h *httpRun) measure(ctx context.Context) (figures, error) {
	for _, load := range []struct {
		name    string
		streams int
		run     func(context.Context, *durable.Streams) error
	}{
		{"warm-up", h.scaled(warmUpStreams), h.warmUp},
		{"few-writers", h.scaled(fewWriters), h.fewWriters},
		{"reads", h.scaled(readStreams), h.reads},
		{"many-writers", max(h.scaled(manyWriters), leastCreations), h.manyWriters},
	} {
		streams := durable.NewStreams(h.endpoint, load.name, load.streams)
		if err := load.run(ctx, streams); err != nil {
			return nil, fmt.Errorf("%s: %w", load.name, err)
		}
		if err := streams.Verify(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", load.name, err)
		}
		h.say("%s: %d acknowledged and verified in %d streams, %d retries", load.name, streams.Acknowledged(), streams.Len(), streams.Retries())
	}
	return h.figures, nil
}

func (h *httpRun) scaled(streams int) int { return max(1, int(h.scale*float64(streams))) }

func (h *httpRun) warmUp(ctx context.Context, streams *durable.Streams) error {
	return streams.Create(ctx)
}

func (h *httpRun) fewWriters(ctx context.Context, streams *durable.Streams) error {
	if err := streams.Create(ctx); err != nil {
		return err
	}
	return h.appends(ctx, streams, appendMetrics{rate: fewRate, p99: fewP99, memory: fewMemory})
}

func (h *httpRun) manyWriters(ctx context.Context, streams *durable.Streams) error {
	spent, err := timeStep(h.nodes, func() error { return streams.Create(ctx) })
	if err != nil {
		return err
	}
	h.figures[createCPU] = spent.cpu / float64(streams.Len())
	return h.appends(ctx, streams, appendMetrics{rate: manyRate, p99: manyP99, memory: manyMemory})
}

// appendMetrics are the names under which one number of writers reports its figures.
type appendMetrics struct{ rate, p99, memory metric }

// appends measures one writer on each stream. It reads the memory while their connections are still open.
func (h *httpRun) appends(ctx context.Context, streams *durable.Streams, m appendMetrics) error {
	writers := streams.NewWriters()
	defer writers.Close()
	if _, err := writers.Run(ctx, h.duration/10); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	began := time.Now()
	latencies, err := writers.Run(ctx, h.duration/2)
	if err != nil {
		return err
	}
	h.figures[m.rate] = float64(len(latencies)) / time.Since(began).Seconds()
	h.figures[m.p99] = latencies[len(latencies)*99/100].Seconds()
	for _, node := range h.nodes {
		resident, err := usage.Resident(node.PID)
		if err != nil {
			return err
		}
		h.figures[m.memory] += float64(resident)
	}
	return nil
}

// reads measures the first read of each stream apart from later ones, which may find what the first has put into a cache.
func (h *httpRun) reads(ctx context.Context, streams *durable.Streams) error {
	if err := streams.Create(ctx); err != nil {
		return err
	}
	if err := streams.Fill(ctx, readRecords); err != nil {
		return err
	}
	readers, err := streams.NewReaders(ctx)
	if err != nil {
		return err
	}
	defer readers.Close()
	bytesInPass := streams.Acknowledged() * durable.RecordSize
	if h.figures[firstRead], err = readThroughput(ctx, readers, bytesInPass, 0); err != nil {
		return err
	}
	h.figures[repeatedRead], err = readThroughput(ctx, readers, bytesInPass, h.duration/5)
	return err
}

// readThroughput repeats a pass over all streams until a duration is over, and returns the bytes a second.
func readThroughput(ctx context.Context, readers *durable.Readers, bytesInPass int, duration time.Duration) (float64, error) {
	began := time.Now()
	for passes := 1; ; passes++ {
		if err := readers.ReadAll(ctx); err != nil {
			return 0, err
		}
		if took := time.Since(began); took >= duration {
			return float64(passes*bytesInPass) / took.Seconds(), nil
		}
	}
}
