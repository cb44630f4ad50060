package credit

import (
	"cmp"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
)

const (
	fullShare  = 4  // A log is full when less than this fraction of it is free.
	minLeaders = 4  // That fraction is divided among at least this many leaders.
	writeShare = 24 // A write of this fraction of a log fits into a file of the default size.
)

// Host is the broker of a [Ledger].
type Host interface {
	// Brokers lists the registered brokers.
	Brokers() []catalog.BrokerRow
	// Reaches reports whether a broker is connected.
	Reaches(meta.BrokerID) bool
	// SendNotice sends a notice to a broker without blocking. It ignores the host's own id.
	SendNotice(to meta.BrokerID, notice []byte)
	// Space returns the free and the total bytes of the host's log, and the log's limit.
	Space() (free, total, limit int64)
	// LargestWrite returns the most bytes that the log takes at once.
	LargestWrite() int64
}

// Ledger tracks the free space of other brokers and the bytes in flight to them.
type Ledger struct {
	host   Host
	budget int64
	now    func() time.Time

	// announcing keeps notices in the order of the states that they report.
	announcing sync.Mutex
	toldFull   bool
	toldLimit  int64

	mu       sync.Mutex
	full     map[meta.BrokerID]bool
	limit    map[meta.BrokerID]int64 // less than the registered capacity if the disk is small
	largest  map[meta.BrokerID]int64
	inFlight int64
	changed  chan struct{} // nil while no append waits
}

// New returns the ledger of a broker whose log may take budget bytes. Notices carry the time of now.
func New(host Host, budget int64, now func() time.Time) *Ledger {
	return &Ledger{
		host: host, budget: budget, now: now,
		full: map[meta.BrokerID]bool{}, limit: map[meta.BrokerID]int64{}, largest: map[meta.BrokerID]int64{},
	}
}

// Book reserves bytes for a batch of a shard whose other replicas are on the given brokers.
// It returns nil on success, and otherwise a channel that is closed when a retry may succeed.
func (l *Ledger) Book(bytes int64, others []meta.BrokerID) (wait <-chan struct{}) {
	brokers := l.host.Brokers()
	l.mu.Lock()
	defer l.mu.Unlock()
	open, full := l.countLocked(others)
	// If replicas are unreachable and none is full, the batch is admitted and waits for its quorum.
	// A large batch needs no more free credit than an ordinary one, or those would keep overtaking it.
	if (open > (len(others)+1)/2 || full == 0) && (l.inFlight == 0 || l.inFlight+min(bytes, batch.MaxBatch) <= l.maxInFlightLocked(brokers)) {
		l.inFlight += bytes
		return nil
	}
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// Release returns bytes that were booked.
func (l *Ledger) Release(bytes int64) {
	if bytes == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight -= bytes
	l.wakeLocked()
}

// AnyFull reports whether another broker has said that its log is full.
func (l *Ledger) AnyFull() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, full := range l.full {
		if full {
			return true
		}
	}
	return false
}

// CanSkip reports whether a broker is full and the shard has a quorum with free space without it.
func (l *Ledger) CanSkip(id meta.BrokerID, others []meta.BrokerID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.full[id] {
		return false
	}
	open, _ := l.countLocked(others)
	return open > (len(others)+1)/2
}

// countLocked counts the reachable replicas with and without free space. The local replica has
// space, because its log was asked first.
func (l *Ledger) countLocked(others []meta.BrokerID) (open, full int) {
	open = 1
	for _, id := range others {
		switch {
		case !l.host.Reaches(id):
		case l.full[id]:
			full++
		default:
			open++
		}
	}
	return open, full
}

func (l *Ledger) maxInFlightLocked(brokers []catalog.BrokerRow) int64 {
	return l.smallestLogLocked(brokers) / fullShare / int64(max(minLeaders, len(brokers)))
}

// LargestWrite returns how many bytes the logs of all registered brokers can take at once.
func (l *Ledger) LargestWrite() int64 {
	brokers, largest := l.host.Brokers(), l.host.LargestWrite()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, row := range brokers {
		largest = min(largest, cmp.Or(l.largest[row.ID], largest))
	}
	return min(largest, l.smallestLogLocked(brokers)/writeShare)
}

func (l *Ledger) smallestLogLocked(brokers []catalog.BrokerRow) int64 {
	least := l.budget
	for _, row := range brokers {
		if limit := cmp.Or(l.limit[row.ID], row.Capacity); limit > 0 && (least == 0 || limit < least) {
			least = limit
		}
	}
	return least
}

func (l *Ledger) wakeLocked() {
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}
