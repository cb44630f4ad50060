package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/spool"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// Contents is what a bucket's journal says.
type Contents struct {
	catalog.Journal
	// Generation is that of the checkpoint, or 0 if there is none.
	Generation uint32
	// Doubt says why the rows may not be the newest. It is empty if the journal is complete.
	Doubt string
	// Damaged has the corrupt copies of the parts that were read.
	Damaged []tiering.Finding
	// Single says that only one copy of some part exists, as it does while the part is written.
	Single bool
}

// AllGenerations makes [Read] use the newest generation.
const AllGenerations = math.MaxUint32

const (
	readAttempts  = 3
	parallelReads = 16
)

// Read reads the journal of the newest generation below the given one. Damage is not an error.
func Read(ctx context.Context, source tiering.Source, below uint32) (*Contents, error) {
	return read(ctx, source, below, "", func(c *Contents, kv kvstore.KeyValue) error { return c.Apply(kv) })
}

// Scan is [Read] that does not keep the rows of single streams, and passes each to visit as a journal of its own.
// It sorts them in dir.
func Scan(ctx context.Context, source tiering.Source, below uint32, dir string, visit func(*catalog.Journal)) (*Contents, error) {
	return read(ctx, source, below, dir, func(_ *Contents, kv kvstore.KeyValue) error {
		var row catalog.Journal
		err := row.Apply(kv)
		if err == nil {
			visit(&row)
		}
		return err
	})
}

// Verify is [Read] without the rows of single streams.
func Verify(ctx context.Context, source tiering.Source, below uint32) (*Contents, error) {
	return read(ctx, source, below, "", nil)
}

// version is a row of one entry.
type version struct {
	kvstore.KeyValue
	Entry int // its index in the listing
}

// reader is one attempt to read a journal.
type reader struct {
	source   tiering.Source
	streams  bool // The rows of single streams are wanted.
	versions *spool.Sorter[version]
	entries  []stored
}

func read(ctx context.Context, source tiering.Source, below uint32, dir string, ofStream func(*Contents, kvstore.KeyValue) error) (c *Contents, _ error) {
	var before []entryID
	var r *reader
	for range readAttempts { // A running cluster may delete what the listing has shown.
		ids, err := listEntries(ctx, source, below)
		if err != nil {
			return nil, err
		}
		if c != nil && slices.Equal(ids, before) {
			break
		}
		r = &reader{source: source, streams: ofStream != nil, versions: spool.New(dir, func(a, b *version) int { return strings.Compare(a.Key, b.Key) })}
		defer r.versions.Close()
		if c, err = r.readEntries(ctx, ids); err != nil {
			return nil, err
		}
		if before = ids; c.Doubt == "" {
			break
		}
	}
	return c, r.versions.Batches(1, func(versions []*version) (err error) {
		if versions = slices.DeleteFunc(versions, func(v *version) bool { return !r.entries[v.Entry].counts }); len(versions) == 0 {
			return nil
		}
		if newest := slices.MaxFunc(versions, func(a, b *version) int { return a.Entry - b.Entry }).KeyValue; catalog.OfOneStream(newest) {
			err = ofStream(c, newest)
		} else {
			err = c.Apply(newest)
		}
		if err != nil {
			return meta.Errorf(meta.ErrFormatLevel, "the journal of settings needs a later release: %v", err)
		}
		return nil
	})
}

func listEntries(ctx context.Context, source tiering.Source, below uint32) (ids []entryID, _ error) {
	for info, err := range source.List(ctx, Folder) {
		if err != nil {
			return nil, fmt.Errorf("listing %s: %w", Folder, err)
		}
		if id, ok := parseKey(info.Key); ok && id.generation < below {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, entryID.compare)
	return slices.Compact(ids), nil
}

// stored is what could be read of an entry.
type stored struct {
	entryID
	counts   bool // Its rows are part of the contents.
	complete bool
	single   bool
	damaged  []tiering.Finding
}

// readEntries reads the newest complete checkpoint and all that follows it.
func (r *reader) readEntries(ctx context.Context, ids []entryID) (*Contents, error) {
	entries := make([]stored, len(ids))
	r.entries = entries
	for end := len(ids); end > 0; {
		first := end - 1
		for first > 0 && ids[first].after != 0 {
			first--
		}
		loads, each := errgroup.WithContext(ctx)
		loads.SetLimit(parallelReads)
		for i := first; i < end; i++ {
			entries[i].entryID = ids[i]
			loads.Go(func() error {
				return entries[i].load(each, r.source, func(kv kvstore.KeyValue) {
					if r.streams || !catalog.OfOneStream(kv) {
						r.versions.Add(&version{kvstore.KeyValue{Key: kv.Key, Value: slices.Clone(kv.Value)}, i}, len(kv.Value))
					}
				})
			})
		}
		if err := loads.Wait(); err != nil {
			return nil, err
		}
		if entries[first].after == 0 && entries[first].complete {
			return fold(entries[first:]), nil
		}
		end = first
	}
	c := &Contents{Doubt: "the bucket has no journal of settings, which clusters write from format level 3 on"}
	for _, e := range entries {
		c.Doubt = "the journal of settings has no readable checkpoint"
		c.Damaged = append(c.Damaged, e.damaged...)
	}
	return c, nil
}

// fold decides which entries count. The first is a checkpoint.
func fold(entries []stored) *Contents {
	c := &Contents{Generation: entries[0].generation}
	for i, e := range entries {
		c.Damaged, c.Single = append(c.Damaged, e.damaged...), c.Single || e.single
		if e.generation != c.Generation || e.after > c.Revision {
			c.Doubt = fmt.Sprintf("the journal of settings lacks the entry before %s", e.partName(0))
		}
		if !e.complete && len(e.damaged) > 0 {
			c.Doubt = fmt.Sprintf("object %s is damaged, and has no sound copy", e.damaged[0].Key)
		}
		if e.generation != c.Generation || !e.complete { // The rows of an interrupted write are in the next entry too.
			continue
		}
		c.Revision, entries[i].counts = e.revision, true
	}
	if last := entries[len(entries)-1]; !last.complete && last.after != 0 && c.Doubt == "" {
		c.Doubt = fmt.Sprintf("the journal of settings lacks the end of %s", last.partName(0))
	}
	return c
}

// load reads the parts by name, until the last one or one of which no copy is readable.
func (e *stored) load(ctx context.Context, source tiering.Source, visit func(kvstore.KeyValue)) error {
	for n := 0; !e.complete; n++ {
		var sound *part
		for _, suffix := range copies() {
			switch p, err := loadPart(ctx, source, e.partName(n), suffix); {
			case err == nil:
				sound = &p
			case errors.Is(err, bucket.ErrNotExist):
				e.single = true
			case damaged(err):
				e.damaged = append(e.damaged, tiering.Finding{Fault: tiering.FaultCorrupt, Key: e.partName(n) + suffix, Detail: err.Error()})
			default:
				return err
			}
		}
		if sound == nil {
			return nil
		}
		for _, kv := range sound.rows {
			visit(kv)
		}
		e.complete = sound.last
	}
	return nil
}

func damaged(err error) bool {
	return errors.Is(err, meta.ErrCorrupt) || errors.Is(err, bucket.ErrTooLarge)
}

func loadPart(ctx context.Context, source tiering.Source, name, suffix string) (part, error) {
	var data bytes.Buffer
	if err := source.Read(ctx, name+suffix, &data); err != nil {
		return part{}, err
	}
	return decodePart(name, data.Bytes())
}

// In returns a bucket as the source of [Read].
func In(b bucket.Bucket) tiering.Source { return bucketSource{b} }

type bucketSource struct{ b bucket.Bucket }

func (s bucketSource) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return s.b.List(ctx, prefix, "")
}

func (s bucketSource) Read(ctx context.Context, key string, to io.Writer) error {
	data, _, err := s.b.Load(ctx, key, maxPart)
	if err == nil {
		_, err = to.Write(data)
	}
	return err
}
