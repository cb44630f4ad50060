package workload

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// Limits that keep the runner's own memory within a gigabyte or two.
const (
	MaxHistory  = 2_000_000 // records written and read, in a workload with a history
	maxClients  = 200_000   // of a load
	maxInFlight = 8 << 20   // records of a load
)

// Resolve returns the workload with its defaults filled in, or says what is wrong with it.
// The original is not changed.
func (w Workload) Resolve() (Workload, error) {
	w.Loads, w.Faults = slices.Clone(w.Loads), slices.Clone(w.Faults)
	w.Name = cmp.Or(w.Name, "unnamed")
	w.Timeout = cmp.Or(w.Timeout, time.Minute)
	w.Cluster.Nodes = cmp.Or(w.Cluster.Nodes, 1)
	if w.Has(StoreSlow, StoreFailing, StoreGone) {
		w.Cluster.Store = cmp.Or(w.Cluster.Store, "minio")
	}
	w.Cluster.Store = cmp.Or(w.Cluster.Store, "dir")
	for _, step := range []func() error{w.validate, w.resolveLoads, w.resolveFaults, w.validateHistory} {
		if err := step(); err != nil {
			return w, fmt.Errorf("workload %s: %w", w.Name, err)
		}
	}
	return w, nil
}

func (w *Workload) validate() error {
	const week = 7 * 24 * time.Hour
	switch {
	case len(w.Loads) == 0:
		return errors.New("it has no loads: add one, like `loads: [{producers: 1}]`")
	case w.Warmup > 0 && w.Duration == 0:
		return errors.New("a warmup needs a duration")
	}
	return errors.Join(
		between("warmup", w.Warmup, 0, week), between("duration", w.Duration, 0, week), between("timeout", w.Timeout, time.Millisecond, week),
		between("connections", w.Connections, 0, 10_000),
		between("cluster.nodes", w.Cluster.Nodes, 1, 5), oneOf("cluster.store", w.Cluster.Store, "dir", "minio"))
}

func (w *Workload) resolveLoads() error {
	clients := 0
	for i := range w.Loads {
		l := &w.Loads[i]
		l.Name = cmp.Or(l.Name, fmt.Sprintf("load-%d", i+1))
		if slices.ContainsFunc(w.Loads[:i], func(other Load) bool { return other.Name == l.Name }) {
			return fmt.Errorf("two loads are called %s: rename one", l.Name)
		}
		if err := l.resolve(w.Duration > 0); err != nil {
			return fmt.Errorf("load %s: %w", l.Name, err)
		}
		clients += l.clients()
	}
	w.Connections = cmp.Or(w.Connections, min(clients, 16))
	return nil
}

func (w *Workload) resolveFaults() error {
	for i := range w.Faults {
		f := &w.Faults[i]
		if err := f.resolve(w); err != nil {
			return fmt.Errorf("fault %d: %w", i+1, err)
		}
		for j, g := range w.Faults[:i] {
			if f.Conflicts(g) && f.At < g.At+g.For && g.At < f.At+f.For {
				return fmt.Errorf("faults %d (%s) and %d (%s) affect the same target at the same time: change the time of one", j+1, g, i+1, f)
			}
		}
	}
	slices.SortStableFunc(w.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return nil
}

func (w *Workload) validateHistory() error {
	if !w.History {
		return nil
	}
	total := 0.0
	for _, l := range w.Loads {
		switch {
		case l.Producers > 0 && l.Rate == 0 && l.Records == 0:
			return fmt.Errorf("a history keeps every record in memory: give load %s a rate, or a number of records", l.Name)
		case !l.Committed():
			return fmt.Errorf("ack %s promises no order that a history could check: give load %s quorum or archive", l.Ack, l.Name)
		}
		written := float64(l.Records) + l.Rate*(w.Warmup+w.Duration).Seconds() + float64(l.Streams)*float64(l.Preloaded())
		total += written * float64(2+l.Consumers)
	}
	if total > MaxHistory {
		return fmt.Errorf("its history would hold %.0f records written and read, and may hold %d: lower the rate or the duration", total, MaxHistory)
	}
	return nil
}

// Committed reports whether an acknowledged record is at once there for readers.
func (l *Load) Committed() bool { return l.Ack == "quorum" || l.Ack == "archive" }

// Preloaded is the number of records that make up the preload of one stream.
func (l *Load) Preloaded() uint64 { return uint64((l.Preload + l.Size.Mean() - 1) / l.Size.Mean()) }

func (l *Load) clients() int { return l.Streams * (l.Producers + l.Consumers + l.Scanners) }

var loadName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,39}$`)

func (l *Load) resolve(timed bool) error {
	l.Streams, l.Shards = cmp.Or(l.Streams, 1), cmp.Or(l.Shards, 1)
	l.Size, l.Payload = cmp.Or(l.Size, Fixed(1<<10)), cmp.Or(l.Payload, "random")
	l.Ack, l.Compression = cmp.Or(l.Ack, "quorum"), cmp.Or(l.Compression, "none")
	if err := l.validateRanges(); err != nil {
		return err
	}
	producers := l.Streams * l.Producers
	l.InFlight = cmp.Or(l.InFlight, min(max(32<<20/int(l.Size.Mean())/max(producers, 1), 1), 16384))
	switch {
	case !loadName.MatchString(l.Name):
		return errors.New("its name becomes part of stream names: use up to 40 lower-case letters, digits and hyphens")
	case l.Producers == 0 && (l.Scanners == 0 || l.Preload == 0):
		return errors.New("it does nothing: give it producers, or scanners and a preload")
	case l.Producers == 0 && (l.Rate > 0 || l.Records > 0 || l.Consumers > 0):
		return errors.New("rate, records and consumers need producers")
	case l.Producers > 0 && timed == (l.Records > 0):
		return errors.New("its producers need one end: either the workload's duration, or a number of records")
	case l.Cold && l.Preload == 0:
		return errors.New("cold needs a preload")
	case l.Keys.Count == 0 && l.Keys.Distribution != "":
		return errors.New("keys.distribution needs keys.count")
	}
	return errors.Join(between("streams times clients of each", l.clients(), 1, maxClients), between("in_flight of all producers together", producers*l.InFlight, 0, maxInFlight))
}

func (l *Load) validateRanges() error {
	return errors.Join(
		between("streams", l.Streams, 1, maxClients), between("shards", l.Shards, 1, 64),
		between("producers", l.Producers, 0, 10_000), between("consumers", l.Consumers, 0, 10_000), between("scanners", l.Scanners, 0, 10_000),
		between("rate", cmp.Or(l.Rate, 1), 0.01, 1e9), between("in_flight", l.InFlight, 0, maxInFlight),
		between("batch_bytes", cmp.Or(l.BatchBytes, 1<<10), 1<<10, 4<<20), between("linger", l.Linger, 0, time.Minute), between("preload", l.Preload, 0, 1<<50),
		l.Size.validate(), oneOf("payload", l.Payload, "random", "text"),
		oneOf("keys.distribution", cmp.Or(l.Keys.Distribution, "uniform"), "uniform", "zipf"),
		oneOf("ack", l.Ack, "none", "leader", "quorum", "archive"), oneOf("compression", l.Compression, "none", "zstd"))
}

func between[T cmp.Ordered](field string, v, least, most T) error {
	if v >= least && v <= most {
		return nil
	}
	return fmt.Errorf("%s is %s: want %s to %s", field, show(v), show(least), show(most))
}

func oneOf[T ~string](field string, v T, allowed ...T) error {
	if slices.Contains(allowed, v) {
		return nil
	}
	return fmt.Errorf("%s is %q: want one of %v", field, v, allowed)
}
