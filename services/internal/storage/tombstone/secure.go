package tombstone

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

const (
	// MinBatch is the fewest tombstones for which the two copies of a batch save requests.
	MinBatch = 3
	maxBatch = 10_000

	// parallelPuts is how many single objects one call writes at once.
	parallelPuts = 64
	// writerSlots is how many writes a [Writer] has in flight. Further deletes wait and share the next one.
	writerSlots = 4
	// writeTimeout bounds one of them.
	writeTimeout = 10 * time.Second
)

// Batched reports whether [Secure] stores so many tombstones together.
func Batched(n int) bool {
	return n >= MinBatch
}

// Secure returns nil once the bucket has the given tombstones. Fresh says that it probably lacks them.
func Secure(ctx context.Context, store *tiering.Store, tombstones []meta.Tombstone, fresh bool) error {
	if Batched(len(tombstones)) {
		for some := range slices.Chunk(tombstones, maxBatch) {
			if err := tiering.NewTombstoneSet(tiering.TombstoneFile{}, some).Put(ctx, store); err != nil {
				return err
			}
		}
		return nil
	}
	var puts errgroup.Group
	puts.SetLimit(parallelPuts)
	for _, t := range tombstones {
		puts.Go(func() error { return store.Tombstones().Secure(ctx, t, fresh) })
	}
	return puts.Wait()
}

// Writer lets concurrent deletes share their requests. It is safe for concurrent use.
type Writer struct {
	store *tiering.Store
	slots chan struct{}

	mu   sync.Mutex
	next *batch
}

type batch struct {
	tombstones []meta.Tombstone
	done       chan struct{}
	err        error // Set before done is closed.
}

// NewWriter returns a writer.
func NewWriter(store *tiering.Store) *Writer {
	return &Writer{store: store, slots: make(chan struct{}, writerSlots)}
}

// Write is [Secure] for the tombstone of a delete that has just happened. It has its own timeout, and goes on if ctx ends.
func (w *Writer) Write(ctx context.Context, t meta.Tombstone) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeTimeout)
	defer cancel()
	b, first := w.join(t)
	if !first {
		<-b.done
		return b.err
	}
	defer close(b.done)
	w.slots <- struct{}{} // Their holders began earlier, so their timeouts end first.
	defer func() { <-w.slots }()
	w.mu.Lock()
	w.next = nil
	w.mu.Unlock()
	b.err = Secure(ctx, w.store, b.tombstones, true)
	return b.err
}

func (w *Writer) join(t meta.Tombstone) (_ *batch, first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next, first = &batch{done: make(chan struct{})}, true
	}
	w.next.tombstones = append(w.next.tombstones, t)
	return w.next, first
}
