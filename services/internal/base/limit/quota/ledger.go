package quota

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	// measuredPage is small enough to read a manifest for each stream within a few seconds.
	measuredPage = 200
	// stepPages is how many full pages of streams one step of a scan reads.
	stepPages = 5
	// From manyChanges changed streams on, a measurement is due, although it also reads all awake ones. Beyond maxNames,
	// a new scan replaces the list of them.
	manyChanges, maxNames = 100_000, 200_000
	// lookups is how many rows of streams are read at once.
	lookups = 32
)

// StreamSize is what the shards of a stream hold.
type StreamSize struct {
	Shards []int64 // The bytes of each shard, or -1 if it could not be measured.
	Served bool    // A shard has replicas, so its size can change without a change in the catalog.
}

// Sizes measures streams without waking them. Adjacent says that they follow each other in the catalog.
type Sizes func(ctx context.Context, streams []catalog.StreamRow, adjacent bool) ([]StreamSize, error)

// ledger adds up the stored bytes of a namespace.
//
// A small namespace is scanned in each measurement. A large one is scanned once, a step in each measurement. After
// that, a measurement reads only the streams that are awake or whose shards have changed in the catalog.
type ledger struct {
	catalog   *catalog.Catalog
	namespace string
	sizes     Sizes
	// follow makes sure that noteChange gets all later changes. If it is nil, the ledger makes a single scan.
	follow func(context.Context) error

	// Only measure uses these. Its calls do not overlap.
	shards shardSizes
	scan   *scan                    // It is nil between scans.
	active map[meta.StreamName]bool // These are served, or could not be measured.

	mu        sync.Mutex
	following bool
	changed   map[meta.StreamName]bool
	missed    bool // Changes were missed since the last scan began.
}

// scan is how far a ledger has read the streams, and then the internal streams, of its namespace.
type scan struct {
	internal        bool
	after           string
	streams, shards uint64 // Without the internal ones.
}

// noteChange takes a stream whose shards have changed, or the zero name if any may have. It reports whether a
// measurement is due.
func (l *ledger) noteChange(name meta.StreamName) (due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.following {
		return false
	}
	if name == (meta.StreamName{}) || len(l.changed) >= maxNames {
		l.missed = true
		l.changed = nil
		return false
	}
	if l.changed == nil {
		l.changed = map[meta.StreamName]bool{}
	}
	l.changed[name] = true
	return len(l.changed) >= manyChanges
}

func (l *ledger) takeChanges() (changed map[meta.StreamName]bool, following, missed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed, missed = l.changed, l.missed
	l.changed, l.missed = nil, false
	return changed, l.following, missed
}

func (l *ledger) setFollowing(following bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.following = following
	l.changed = nil
}

// reset frees the memory of a ledger that is not needed.
func (l *ledger) reset() {
	l.setFollowing(false)
	l.shards, l.scan, l.active = shardSizes{}, nil, nil
}

func (l *ledger) beginScan() {
	l.shards.beginScan()
	l.scan = new(scan)
	l.active = map[meta.StreamName]bool{}
}

// measure brings the sum up to date, or closer to that if the result is partial.
func (l *ledger) measure(ctx context.Context) (m Measurement, err error) {
	changed, following, missed := l.takeChanges()
	if following {
		m.Partial, err = l.measureLarge(ctx, changed, missed, &m)
	} else {
		m.Partial, err = l.measureSmall(ctx, &m)
	}
	m.Bytes = l.shards.total
	return m, err
}

func (l *ledger) measureSmall(ctx context.Context, m *Measurement) (partial bool, _ error) {
	l.beginScan()
	progress := l.scan
	if err := l.step(ctx, m); err != nil {
		return false, err
	}
	if l.scan == nil {
		m.Streams = progress.streams
		m.Counted = true
		return false, nil
	}
	if err := l.follow(ctx); err != nil {
		return false, err
	}
	l.setFollowing(true)
	l.beginScan() // The streams that were just read may have changed unseen.
	return true, nil
}

func (l *ledger) measureLarge(ctx context.Context, changed map[meta.StreamName]bool, missed bool, m *Measurement) (partial bool, _ error) {
	if missed {
		l.beginScan()
	}
	names := slices.Collect(maps.Keys(changed))
	for name := range l.active {
		if l.scan == nil && !changed[name] {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, meta.StreamName.Compare) // Neighbours share a page of the catalog.
	for i := 0; i < len(names); i += measuredPage {
		if err := l.measureNames(ctx, names[i:min(i+measuredPage, len(names))], m); err != nil {
			for _, name := range names[i:] {
				l.noteChange(name)
			}
			return false, err
		}
	}
	if l.scan == nil {
		return false, nil
	}
	return true, l.step(ctx, m) // After the last step, the active streams are measured once more.
}

// step continues the scan.
func (l *ledger) step(ctx context.Context, m *Measurement) error {
	for s, pages := l.scan, 0; pages < stepPages; {
		namespace, prefix := l.namespace, ""
		if s.internal { // Dead letters are copies of records, and outlast a trim of their stream.
			namespace, prefix = meta.InternalNamespace, meta.InternalPrefixOf(meta.StreamName{Namespace: l.namespace})
		}
		rows, next, err := l.catalog.Streams().List(ctx, namespace, prefix, s.after, measuredPage)
		if err != nil {
			return err
		}
		if err := l.measureRows(ctx, rows, next != "", m); err != nil {
			return err
		}
		for i := 0; i < len(rows) && !s.internal; i++ {
			s.streams++
			s.shards += uint64(rows[i].Shards)
		}
		s.after = next
		switch {
		case next != "":
			pages++
		case !s.internal:
			s.internal = true
		default:
			l.shards.endScan()
			l.scan = nil
			return nil
		}
	}
	return nil
}

// measureNames measures streams that may have been deleted or created again.
func (l *ledger) measureNames(ctx context.Context, names []meta.StreamName, m *Measurement) error {
	rows := make([]catalog.StreamRow, len(names))
	var reads errgroup.Group
	reads.SetLimit(lookups)
	for i, name := range names {
		reads.Go(func() (err error) {
			if rows[i], err = l.catalog.Stream(ctx, name); errors.Is(err, meta.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	for i, name := range names {
		l.shards.dropFrom(name, rows[i].Shards)
		if rows[i].Shards == 0 {
			delete(l.active, name)
		}
	}
	return l.measureRows(ctx, slices.DeleteFunc(rows, func(row catalog.StreamRow) bool { return row.Shards == 0 }), false, m)
}

func (l *ledger) measureRows(ctx context.Context, rows []catalog.StreamRow, adjacent bool, m *Measurement) error {
	sizes, err := l.sizes(ctx, rows, adjacent)
	if err != nil {
		return err
	}
	for i, size := range sizes {
		name, unmeasured := rows[i].Name, m.Unmeasured
		for n, bytes := range size.Shards {
			if l.shards.set(name, uint32(n), bytes); bytes < 0 {
				m.Unmeasured++
			}
		}
		switch {
		case !size.Served && m.Unmeasured == unmeasured:
			delete(l.active, name)
		case size.Served || len(l.active) < maxNames:
			l.active[name] = true
		default:
			l.noteChange(meta.StreamName{})
		}
	}
	return nil
}

// shardSizes has the last known size of each shard that is not empty. It keeps hashes instead of names, so such a
// shard costs about 30 bytes.
type shardSizes struct {
	seed    maphash.Seed
	bytes   map[uint64]uint64
	earlier map[uint64]uint64 // The shards that the current scan has not reached. They are not in bytes.
	total   uint64            // Of both maps.
	highest uint32            // No shard with a higher number has been stored.
}

func (s *shardSizes) beginScan() {
	if s.bytes == nil {
		s.seed = maphash.MakeSeed()
	}
	if s.earlier == nil {
		s.earlier = s.bytes
	} else {
		maps.Copy(s.earlier, s.bytes)
	}
	s.bytes = map[uint64]uint64{}
}

// endScan drops the shards that the scan has not found.
func (s *shardSizes) endScan() {
	for _, bytes := range s.earlier {
		s.total -= bytes
	}
	s.earlier = nil
}

// take removes a shard and returns its size.
func (s *shardSizes) take(key uint64) uint64 {
	bytes := s.bytes[key] + s.earlier[key]
	if bytes > 0 {
		delete(s.bytes, key)
		delete(s.earlier, key)
		s.total -= bytes
	}
	return bytes
}

// set stores the size of a shard. With a negative one, the shard keeps its last known size.
func (s *shardSizes) set(name meta.StreamName, shard uint32, measured int64) {
	key := maphash.Comparable(s.seed, name) + uint64(shard)
	bytes := s.take(key)
	if measured >= 0 {
		bytes = uint64(measured)
	}
	if bytes > 0 {
		s.bytes[key] = bytes
		s.total += bytes
		s.highest = max(s.highest, shard)
	}
}

// dropFrom removes the shards of a name from a number on.
func (s *shardSizes) dropFrom(name meta.StreamName, first uint32) {
	key := maphash.Comparable(s.seed, name)
	for shard := uint64(first); shard <= uint64(s.highest); shard++ {
		s.take(key + shard)
	}
}
