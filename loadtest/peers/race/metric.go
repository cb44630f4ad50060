package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// metric names one figure of a run.
type metric string

const (
	appendRate metric = "rate"      // records a second
	readRate   metric = "read"      // records a second, of all readers together
	ackP50     metric = "p50"       // seconds
	ackP99     metric = "p99"       // seconds
	readP99    metric = "e2e-p99"   // seconds, end to end
	downtime   metric = "time"      // seconds
	pause      metric = "pause"     // seconds, the longest wait for an acknowledgement
	processor  metric = "cpu"       // seconds of all servers for each GiB that clients appended or read
	memory     metric = "memory"    // resident bytes, of all processes together
	anonymous  metric = "anonymous" // the same, without pages of files

	readP50    metric = "e2e-p50"    // seconds, end to end
	recordCPU  metric = "cpu-record" // seconds of all servers for each record
	diskWrites metric = "written"    // bytes written to the disk for each byte of a key or value, for one replica
	syncRate   metric = "syncs"      // syncs of the log a second, of one broker
	replayCPU  metric = "cpu-replay" // seconds of all servers for each record that is read again

	// These are the metrics of httpStreams. A number in a name is that of the streams, each with one writer.
	fewRate      metric = "rate-100"      // records a second
	fewP99       metric = "p99-100"       // seconds
	fewMemory    metric = "memory-100"    // resident bytes, of all nodes together
	manyRate     metric = "rate-2000"     // records a second
	manyP99      metric = "p99-2000"      // seconds
	manyMemory   metric = "memory-2000"   // resident bytes, of all nodes together
	createCPU    metric = "cpu-create"    // seconds of all nodes for a creation with its first append
	firstRead    metric = "first-read"    // bytes a second
	repeatedRead metric = "repeated-read" // bytes a second
)

func (m metric) moreIsBetter() bool {
	return slices.Contains([]metric{appendRate, readRate, fewRate, manyRate, firstRead, repeatedRead}, m)
}

func (m metric) spell(v float64) string {
	switch m {
	case appendRate, readRate, fewRate, manyRate:
		return humanize.SIWithDigits(v, 2, "/s")
	case firstRead, repeatedRead:
		return fmt.Sprintf("%.0f MB/s", v/1e6)
	case memory, anonymous, fewMemory, manyMemory:
		return fmt.Sprintf("%.1f MiB", v/(1<<20))
	case processor:
		return fmt.Sprintf("%.2f s/GiB", v)
	case recordCPU, replayCPU, createCPU:
		return fmt.Sprintf("%.2f µs", v*1e6)
	case diskWrites:
		return fmt.Sprintf("%.2f B/B", v)
	case syncRate:
		return fmt.Sprintf("%.0f /s", v)
	}
	return time.Duration(v * float64(time.Second)).Round(time.Microsecond).String()
}

// figures are what one run has measured.
type figures map[metric]float64

func (f figures) String() string {
	var parts []string
	for _, m := range slices.Sorted(maps.Keys(f)) {
		if f[m] != 0 {
			parts = append(parts, string(m)+" "+m.spell(f[m]))
		}
	}
	return strings.Join(parts, ", ")
}

// sample is one metric's values over the rounds, at least one.
type sample []float64

func (s sample) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	return (sorted[(len(s)-1)/2] + sorted[len(s)/2]) / 2
}

// spell gives the median and, as the spread, half of the range relative to it.
func (s sample) spell(m metric) string {
	if len(s) == 1 {
		return m.spell(s[0])
	}
	return fmt.Sprintf("%s ±%.0f%%", m.spell(s.median()), 50*(slices.Max(s)-slices.Min(s))/s.median())
}
