package tiering

import (
	"cmp"
	"context"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
)

const (
	// tombstoneReads is how many files a scan holds at once.
	tombstoneReads = 8
	// tombstoneListings bounds how often a scan follows files that are being replaced.
	tombstoneListings = 5
	// maxTombstoneGaps bounds the missing numbers that a scan reports.
	maxTombstoneGaps = 1000
)

// TombstoneScan reads the tombstone files of a bucket, newest first. A cluster moves tombstones from single objects and
// batches to folded files at any time. A caller that has first listed [SingleTombstones] therefore sees them all.
type TombstoneScan struct {
	// Newest, unless it is empty, names a folded file that is known to have been written.
	Newest string
	// Twice repeats the listing, in case that omits a file. Both checks both copies of each file.
	Twice, Both bool
	// Omit, unless it is nil, selects the files that are not read.
	Omit  func(TombstoneFile) bool
	Visit func(*TombstoneSet) error
}

// Run returns the files that have no sound copy and no replacement. Of a gap, only the number is known.
func (t TombstoneScan) Run(ctx context.Context, s *Store) (lost []TombstoneFile, _ error) {
	return t.run(ctx, bucketReader{s.bucket})
}

func (t TombstoneScan) run(ctx context.Context, src Source) ([]TombstoneFile, error) {
	results := map[TombstoneFile]error{}
	for listing := range tombstoneListings {
		listed, err := listTombstoneFiles(ctx, src)
		if err != nil {
			return nil, err
		}
		if f, ok := ParseTombstoneFile(t.Newest); ok {
			listed[f] = 0
		}
		maps.DeleteFunc(listed, func(f TombstoneFile, _ int) bool {
			_, done := results[f]
			return done
		})
		files, vanished := slices.SortedFunc(maps.Keys(listed), newerTombstoneFile), false
		for some := range slices.Chunk(files, tombstoneReads) {
			if err := t.read(ctx, src, some, results); err != nil {
				return nil, err
			}
			vanished = vanished || slices.ContainsFunc(some, func(f TombstoneFile) bool { return missing(results[f]) })
		}
		if !vanished && (!t.Twice || listing > 0) {
			return lostTombstoneFiles(results), nil
		}
	}
	return nil, meta.Errorf(meta.ErrUnavailable, "the files of tombstones are replaced faster than they can be read: try again")
}

// newerTombstoneFile puts the batches first, whose number wraps around.
func newerTombstoneFile(a, b TombstoneFile) int {
	return cmp.Or(cmp.Compare(b.Number-1, a.Number-1), cmp.Compare(b.Generation, a.Generation), cmp.Compare(b.Version, a.Version), cmp.Compare(b.Checksum, a.Checksum))
}

func (t TombstoneScan) read(ctx context.Context, src Source, files []TombstoneFile, results map[TombstoneFile]error) error {
	sets, errs := make([]*TombstoneSet, len(files)), make([]error, len(files))
	var loads sync.WaitGroup
	for i, f := range files {
		if t.Omit == nil || !t.Omit(f) {
			loads.Go(func() { sets[i], errs[i] = f.load(ctx, src, t.Both) })
		}
	}
	loads.Wait()
	for i, err := range errs {
		results[files[i]] = err
		if missingOrCorrupt(err) {
			continue
		}
		if sets[i] != nil {
			err = t.Visit(sets[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func lostTombstoneFiles(results map[TombstoneFile]error) (lost []TombstoneFile) {
	var sound TombstoneFile // The highest sound version of a file.
	numbers, last := map[uint32]bool{}, uint32(0)
	for _, f := range slices.SortedFunc(maps.Keys(results), newerTombstoneFile) {
		numbers[f.Number], last = true, max(last, f.Number)
		switch err := results[f]; {
		case sound.Replaces(f), f.Number == 0 && missing(err): // A batch disappears when it is folded.
		case err == nil:
			sound = f
		default:
			lost = append(lost, f)
		}
	}
	for n := uint32(1); n < last && len(lost) < maxTombstoneGaps; n++ {
		if !numbers[n] {
			lost = append(lost, TombstoneFile{Number: n})
		}
	}
	return lost
}

// ListTombstoneFiles returns the number of copies of each file.
func ListTombstoneFiles(ctx context.Context, s *Store) (map[TombstoneFile]int, error) {
	return listTombstoneFiles(ctx, bucketReader{s.bucket})
}

func listTombstoneFiles(ctx context.Context, src Source) (map[TombstoneFile]int, error) {
	copies := map[TombstoneFile]int{}
	for info, err := range src.List(ctx, tombstoneFileFolder) {
		if err != nil {
			return nil, err
		}
		if f, ok := ParseTombstoneFile(info.Key); ok && strings.Contains(info.Key, ".") {
			copies[f]++
		}
	}
	return copies, nil
}

// SingleTombstones lists the tombstones that have an object of their own. A pair with an error is the last.
func SingleTombstones(ctx context.Context, s *Store) iter.Seq2[meta.Tombstone, error] {
	return s.tombstones.list(ctx, tombstoneFolder)
}

// TombstoneKey returns the key of a tombstone's own object.
func TombstoneKey(t meta.Tombstone) string { return tombstoneKey(t.Stream, t.Through) }

// Loss describes a file that [TombstoneScan.Run] has returned.
func (f TombstoneFile) Loss() string {
	name := f.String()
	if f.Checksum == 0 {
		name = name[:strings.IndexByte(name, '-')+1] + "*"
	}
	return "both copies of " + name + " are missing or damaged, so deleted streams could return in a restore"
}

// bucketReader reads tombstone files without a store's cache and download slots.
type bucketReader struct{ bucket bucket.Bucket }

func (r bucketReader) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return r.bucket.List(ctx, prefix, "")
}

func (r bucketReader) Read(ctx context.Context, key string, to io.Writer) error {
	ctx, cancel := stall.WithTimeout(ctx, tombstoneFileTimeout)
	defer cancel()
	data, _, err := r.bucket.Load(ctx, key, maxTombstoneFile)
	if err == nil {
		_, err = to.Write(data)
	}
	return err
}
