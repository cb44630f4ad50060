package tiering

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// fsckTries bounds how often a check is repeated because the bucket has changed under it.
const fsckTries = 5

// packSurvey is what fsck found of the shared objects at one moment.
type packSurvey struct {
	listed map[string]int64 // the sizes of the objects below roots/ and packs/
	id     pack.RootID      // of the newest root; zero if there is none
	root   *pack.Root       // empty if there is none, or it is damaged
	blind  bool             // the newest root is damaged, so any pack may be in use
	// entries are the slices in the index and in the packs that wait for it, sorted.
	entries []pack.Entry
	packs   map[pack.Key]*packCheck // the packs in use
	found   []Finding
}

// packCheck is the result of checking a pack. Packs are immutable, so each is read once.
type packCheck struct {
	directory []pack.Entry   // nil if the index was relied on
	damaged   map[int64]bool // the slices that do not verify, by address
	lost      bool           // the pack is missing or too large
	found     []Finding
}

// readable reports whether a slice's records and state can be read.
func (v *packSurvey) readable(e *pack.Entry) bool {
	c := v.packs[e.Pack]
	return c == nil || !c.lost && !c.damaged[e.At]
}

// surveyPacks reads the shared objects. If the compactor publishes a root meanwhile, objects may
// vanish, so a survey with findings counts only if the next one has the same root and findings.
func (f *fsck) surveyPacks(ctx context.Context) error {
	var before *packSurvey
	for range fsckTries {
		v := &packSurvey{listed: map[string]int64{}, root: &pack.Root{}, packs: map[pack.Key]*packCheck{}}
		if err := f.findRoot(ctx, v); err != nil {
			return err
		}
		if err := f.checkPacks(ctx, v); err != nil {
			return err
		}
		sortFindings(v.found)
		if f.shared = v; len(v.found) == 0 || before != nil && before.id == v.id && slices.Equal(before.found, v.found) {
			break
		}
		before = v
	}
	return nil
}

// findRoot lists the shared objects and then reads the newest root. In that order, an upload that
// the compactor has replaced is covered by the listing or by the root.
func (f *fsck) findRoot(ctx context.Context, v *packSurvey) error {
	var roots []pack.RootID
	for _, folder := range []string{pack.Folder, pack.RootFolder} {
		for info, err := range f.src.List(ctx, folder) {
			if err != nil {
				return err
			}
			if info.Key == folder+FolderProbe {
				continue
			}
			v.listed[info.Key] = info.Size
			if id, err := pack.ParseRootID(info.Key); err == nil {
				roots = append(roots, id)
			} else if _, err := pack.ParseKey(info.Key); err != nil {
				v.found = append(v.found, Finding{Fault: FaultUnknown, Key: info.Key, Detail: "the key is not a valid key for a shared object", Bytes: info.Size})
			}
		}
	}
	var failed error
	id, err := plan.NewestRoot(roots, f.markers, func(id pack.RootID) (found bool, _ error) {
		found, failed = f.exists(ctx, id.String())
		return found, failed
	})
	if failed != nil {
		return failed
	}
	if v.id = id; err != nil {
		v.blind, v.found = true, append(v.found, Finding{Fault: FaultMissing, Key: pack.RootFolder, Detail: err.Error()})
		return nil
	}
	if id == (pack.RootID{}) {
		return nil
	}
	data, fault, err := f.loadShared(ctx, id.String(), "it is the newest root")
	if err != nil {
		return err
	}
	if fault == nil {
		root, err := pack.DecodeRoot(data)
		if err == nil && root.Published() == id {
			v.root = root
			return nil
		} else if err == nil {
			err = fmt.Errorf("it is root %s", root.Published())
		}
		fault = &Finding{Fault: FaultCorrupt, Key: id.String(), Detail: err.Error()}
	}
	v.blind, v.found = true, append(v.found, *fault)
	return nil
}

// readIndex returns the entries of the root's parts, and whether all parts could be read.
func (f *fsck) readIndex(ctx context.Context, v *packSurvey) (index []pack.Entry, whole bool, _ error) {
	whole = true
	for _, ref := range v.root.Parts {
		data, fault, err := f.loadShared(ctx, ref.Key.String(), v.id.String()+" references it")
		if err != nil {
			return nil, false, err
		}
		if fault == nil {
			entries, err := ref.Decode(data)
			if index = append(index, entries...); err == nil {
				continue
			}
			fault = &Finding{Fault: FaultCorrupt, Key: ref.Key.String(), Detail: err.Error()}
		}
		whole, v.found = false, append(v.found, *fault)
	}
	return index, whole, nil
}

// checkPacks checks the packs that are indexed or wait for the index, and collects their slices.
func (f *fsck) checkPacks(ctx context.Context, v *packSurvey) error {
	index, whole, err := f.readIndex(ctx, v)
	if err != nil {
		return err
	}
	indexed, sizes := map[pack.Key][]*pack.Entry{}, map[pack.Key]int64{}
	for _, ref := range v.root.Packs {
		indexed[ref.Key], sizes[ref.Key] = nil, ref.Size
	}
	for i := range index {
		if e := &index[i]; !e.Pack.IsZero() {
			indexed[e.Pack] = append(indexed[e.Pack], e)
		}
	}
	uploaded := map[uint32]bool{} // by generation
	for name := range v.listed {
		key, err := pack.ParseKey(name)
		waiting := key.Kind == pack.Uploaded && key.Generation >= v.root.Generation && !v.root.Knows(key)
		if _, known := indexed[key]; err == nil && !known && (waiting || v.blind && key.Kind.IsPack()) {
			indexed[key] = nil
			uploaded[key.Generation] = uploaded[key.Generation] || waiting
		}
	}
	var mu sync.Mutex
	checks, each := errgroup.WithContext(ctx)
	checks.SetLimit(f.parallel)
	for key, entries := range indexed {
		size, inRoot := sizes[key]
		needDirectory := !whole || !inRoot && entries == nil
		c := f.packChecks[key]
		checks.Go(func() error {
			switch {
			case c != nil && !c.lost && (c.directory != nil || !needDirectory):
			case f.o.Quick && !needDirectory && inRoot && v.listed[key.String()] == size:
				c = &packCheck{}
			default:
				done, err := f.admit(each, max(size, v.listed[key.String()]))
				if err != nil {
					return err
				}
				defer done()
				if c, err = f.checkPack(each, key, entries, needDirectory); err != nil {
					return err
				}
			}
			mu.Lock()
			defer mu.Unlock()
			v.packs[key], v.found = c, append(v.found, c.found...)
			if needDirectory {
				v.entries = append(v.entries, c.directory...)
			}
			return nil
		})
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	maps.Copy(f.packChecks, v.packs)
	v.entries = append(v.entries, index...)
	slices.SortFunc(v.entries, func(a, b pack.Entry) int {
		return cmp.Or(a.Compare(&b.Header), a.Pack.Compare(b.Pack), cmp.Compare(a.At, b.At))
	})
	v.entries = slices.CompactFunc(v.entries, func(a, b pack.Entry) bool { return !a.Pack.IsZero() && a.Pack == b.Pack && a.At == b.At })
	return f.checkMarkers(ctx, v, uploaded)
}

// checkPack reads a pack and compares its directory with its entries in the index.
func (f *fsck) checkPack(ctx context.Context, key pack.Key, indexed []*pack.Entry, keepDirectory bool) (*packCheck, error) {
	why := "it was listed and is gone"
	if len(indexed) > 0 {
		why = fmt.Sprintf("the index has %d slices in it", len(indexed))
	}
	data, fault, err := f.loadShared(ctx, key.String(), why)
	if err != nil {
		return nil, err
	}
	if fault != nil {
		return &packCheck{lost: true, found: []Finding{*fault}}, nil
	}
	report := pack.Inspect(key, data)
	c := &packCheck{damaged: report.Damaged}
	if keepDirectory {
		c.directory = report.Entries
	}
	for _, e := range indexed {
		i, found := slices.BinarySearchFunc(report.Entries, e.At, func(d pack.Entry, at int64) int { return cmp.Compare(d.At, at) })
		if found && e.Equal(&report.Entries[i]) {
			continue
		}
		if len(report.Faults) == 0 {
			report.Faults = append(report.Faults, fmt.Errorf("its directory lacks the slice of mark %d of %s that the index places at offset %d", e.Mark, e.Shard, e.At))
		}
		_, err := e.In(data) // Readers go by the index, so they may not need the directory.
		c.damaged[e.At] = err != nil
	}
	if n := len(report.Faults); n > 0 {
		detail := report.Faults[0].Error()
		if n > 1 {
			detail += fmt.Sprintf(`, and %d more faults that "varve segment inspect" lists`, n-1)
		}
		c.found = []Finding{{Fault: FaultCorrupt, Key: key.String(), Detail: detail}}
	}
	return c, nil
}

// checkMarkers checks that each generation that has uploaded a pack has its level marker.
func (f *fsck) checkMarkers(ctx context.Context, v *packSurvey, uploaded map[uint32]bool) error {
	for key := range v.packs {
		uploaded[key.Generation] = uploaded[key.Generation] || key.Kind == pack.Uploaded
	}
	for generation, has := range uploaded {
		if !has || slices.Contains(f.markers, generation) {
			continue
		}
		found, err := f.exists(ctx, MarkerKey(generation))
		if err != nil {
			return err
		}
		if !found {
			v.found = append(v.found, Finding{Fault: FaultMissing, Key: MarkerKey(generation), Detail: "its generation has uploaded packs, which an older release would ignore in a restore"})
		}
	}
	return nil
}

// marker checks a level marker and notes its generation.
func (f *fsck) marker(key string, generation uint32, data []byte) error {
	want, err := encodeMarker(generation)
	if err == nil && !bytes.Equal(data, want) {
		f.find(Finding{Fault: FaultCorrupt, Key: key, Detail: "it is not the level marker of its generation"})
	}
	f.markers = append(f.markers, generation)
	return err
}

// reportPacks adds the last survey to the report. A pack is never reported as [FaultDeleted],
// because only the compactor can tell when it may go.
func (f *fsck) reportPacks() {
	v, r := f.shared, &f.report
	r.Findings = append(r.Findings, v.found...)
	r.Packs, r.Slices = len(v.packs), len(v.entries)
	for i := range v.entries {
		if e := &v.entries[i]; !e.IsCut() && e.Shard.Incarnation <= f.dead[e.Shard.Stream] {
			r.DeletedSlices++
		}
	}
	used := map[string]bool{v.id.String(): true, v.root.Draft().String(): true}
	for _, ref := range v.root.Parts {
		used[ref.Key.String()] = true
	}
	for name, size := range v.listed {
		r.Objects, r.Bytes = r.Objects+1, r.Bytes+size
		key, err := pack.ParseKey(name)
		_, notRoot := pack.ParseRootID(name)
		if !v.blind && !used[name] && v.packs[key] == nil && (err == nil || notRoot == nil) {
			r.Loose, r.LooseSize = append(r.Loose, name), r.LooseSize+size
		}
	}
}

// loadShared reads a shared object. If that is missing or too large, it returns a finding instead.
func (f *fsck) loadShared(ctx context.Context, key, ifMissing string) ([]byte, *Finding, error) {
	var b bytes.Buffer
	limit := &capped{&b, pack.MaxRoot}
	switch err := f.src.Read(ctx, key, limit); {
	case errors.Is(err, bucket.ErrNotExist):
		return nil, &Finding{Fault: FaultMissing, Key: key, Detail: ifMissing}, nil
	case limit.left < 0:
		return nil, &Finding{Fault: FaultCorrupt, Key: key, Detail: fmt.Sprintf("it has more than %d bytes", pack.MaxRoot)}, nil
	default:
		return b.Bytes(), nil, err
	}
}

func (f *fsck) exists(ctx context.Context, key string) (bool, error) {
	err := f.src.Read(ctx, key, io.Discard)
	if errors.Is(err, bucket.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// shards returns the shards that have slices, in order.
func (v *packSurvey) shards() (ids []meta.ShardID) {
	for i := range v.entries {
		if id := v.entries[i].Shard; len(ids) == 0 || ids[len(ids)-1] != id {
			ids = append(ids, id)
		}
	}
	return ids
}
