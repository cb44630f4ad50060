package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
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
	return read(ctx, source, below, true)
}

// Verify is [Read] without the rows, which need memory for every stream.
func Verify(ctx context.Context, source tiering.Source, below uint32) (*Contents, error) {
	return read(ctx, source, below, false)
}

func read(ctx context.Context, source tiering.Source, below uint32, keepRows bool) (c *Contents, err error) {
	var before []entryID
	for range readAttempts { // A running cluster may delete what the listing has shown.
		ids, err := listEntries(ctx, source, below)
		if err != nil || c != nil && slices.Equal(ids, before) {
			return c, err
		}
		if c, err = readEntries(ctx, source, ids, keepRows); err != nil || c.Doubt == "" {
			return c, err
		}
		before = ids
	}
	return c, nil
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
	rows     []catalog.KeyValue
	complete bool
	single   bool
	damaged  []tiering.Finding
}

// readEntries reads the newest complete checkpoint and all that follows it.
func readEntries(ctx context.Context, source tiering.Source, ids []entryID, keepRows bool) (*Contents, error) {
	entries := make([]stored, len(ids))
	for end := len(ids); end > 0; {
		first := end - 1
		for first > 0 && ids[first].after != 0 {
			first--
		}
		loads, each := errgroup.WithContext(ctx)
		loads.SetLimit(parallelReads)
		for i := first; i < end; i++ {
			entries[i].entryID = ids[i]
			loads.Go(func() error { return entries[i].load(each, source, keepRows) })
		}
		if err := loads.Wait(); err != nil {
			return nil, err
		}
		if entries[first].after == 0 && entries[first].complete {
			return fold(entries[first:])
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

// fold applies entries, of which the first is a checkpoint.
func fold(entries []stored) (*Contents, error) {
	c := &Contents{Generation: entries[0].generation}
	rows := map[string][]byte{}
	for _, e := range entries {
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
		c.Revision = e.revision
		for _, kv := range e.rows {
			rows[kv.Key] = kv.Value
		}
	}
	if last := entries[len(entries)-1]; !last.complete && last.after != 0 && c.Doubt == "" {
		c.Doubt = fmt.Sprintf("the journal of settings lacks the end of %s", last.partName(0))
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if err := c.Apply(catalog.KeyValue{Key: key, Value: rows[key]}); err != nil {
			return nil, meta.Errorf(meta.ErrFormatLevel, "the journal of settings needs a later release: %v", err)
		}
	}
	return c, nil
}

// load reads the parts by name, until the last one or one of which no copy is readable.
func (e *stored) load(ctx context.Context, source tiering.Source, keepRows bool) error {
	for n := 0; !e.complete; n++ {
		var sound *part
		for _, suffix := range copies() {
			switch p, err := loadPart(ctx, source, e.partName(n), suffix); {
			case err == nil:
				sound = &p
			case errors.Is(err, bucket.ErrNotExist):
				e.single = true
			case errors.Is(err, meta.ErrCorrupt), errors.Is(err, bucket.ErrTooLarge):
				e.damaged = append(e.damaged, tiering.Finding{Fault: tiering.FaultCorrupt, Key: e.partName(n) + suffix, Detail: err.Error()})
			default:
				return err
			}
		}
		if sound == nil {
			return nil
		}
		if !keepRows { // Those that cannot be decoded stay, so that fold reports them.
			sound.rows = slices.DeleteFunc(sound.rows, func(kv catalog.KeyValue) bool { return new(catalog.Journal).Apply(kv) == nil })
		}
		e.rows, e.complete = append(e.rows, sound.rows...), sound.last
	}
	return nil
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
