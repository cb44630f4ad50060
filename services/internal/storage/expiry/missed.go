package expiry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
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

func (m *missedUses) len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.rows)
}

// recordMissed repeats the renewals that have failed, because the streams may not be used again. A failure leaves the
// stream in the set, and asks for another pass.
func (s *Service) recordMissed(ctx context.Context) (failure error) {
	job.Sleep(ctx, catalogPause)
	for _, row := range s.missed.all() {
		limited, cancel := context.WithTimeout(ctx, catalogTimeout)
		err := s.settle(limited, row, true, false)
		cancel()
		if ctx.Err() == nil && !s.missed.has(keyOf(row)) {
			continue
		}
		if err != nil {
			failure = fmt.Errorf("renewing the TTL of stream %s: %w", row.Name, err)
		}
		if !errors.Is(err, meta.ErrCorrupt) { // Any other failure would be that of all streams.
			break
		}
	}
	return failure
}
