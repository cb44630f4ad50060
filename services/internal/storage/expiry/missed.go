package expiry

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

// missedUses is the streams that were used while the catalog failed to record it.
type missedUses struct {
	added chan struct{} // Its capacity is 1.

	mu   sync.Mutex
	rows map[incarnation]*catalog.StreamRow // At most maxStreams.
}

func (m *missedUses) add(row *catalog.StreamRow) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.rows) < maxStreams {
		m.rows[keyOf(row)] = new(*row)
	}
	job.Notify(m.added)
}

func (m *missedUses) has(key incarnation) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rows[key] != nil
}

func (m *missedUses) remove(key incarnation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.rows, key)
}

func (m *missedUses) all() []*catalog.StreamRow {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.rows))
}

// recordMissed repeats the renewals that have failed, until ctx ends. The stream may not be used again.
func (s *Service) recordMissed(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.missed.added:
		}
		job.Sleep(ctx, catalogPause)
		for _, row := range s.missed.all() {
			limited, cancel := context.WithTimeout(ctx, catalogTimeout)
			_ = s.settle(limited, row, true, false) // A failure leaves the stream in the set, and asks for another round.
			cancel()
			if ctx.Err() != nil || s.missed.has(keyOf(row)) {
				break
			}
		}
	}
}
