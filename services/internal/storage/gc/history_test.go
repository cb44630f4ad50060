package gc

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

var histories = flag.Uint64("histories", 8, "how many random histories TestT7_AnyOrderOfEverything runs")

// A history drives a leader at random, and checks the bucket after each collection.
type history struct {
	*leader
	random    *rand.Rand
	stale     *tiering.Manifest // An older manifest of the current lineage.
	ahead     []string          // Index objects whose manifest is not written yet.
	inherited []string          // Objects of earlier lineages.
	readers   []*tiering.Reader
	lastNamed map[string]time.Time // When each segment was last in the newest manifest.
}

func (h *history) act() {
	switch h.random.IntN(13) {
	default:
		h.append(1 + h.random.IntN(3))
		if h.random.IntN(6) == 0 {
			h.store.GiveUp(h.upload(0).Key)
		}
		h.mark(h.upload(0))
		h.writeSlowly()
	case 6:
		if h.manifest != nil {
			h.start += meta.Offset(h.random.IntN(int(h.manifest.NextOffset-h.start) + 1))
			h.mark(nil)
			h.writeSlowly()
		}
	case 7: // The leader dies before it can mark its upload.
		h.upload(1)
		h.elect()
	case 8:
		if h.manifest != nil {
			h.pins = append(h.pins, h.manifest)
		}
	case 9:
		if len(h.pins) > 0 {
			i := h.random.IntN(len(h.pins))
			h.pins = slices.Delete(h.pins, i, i+1)
		}
	case 10:
		if h.manifest != nil {
			h.readers = append(h.readers, h.reader())
		}
	case 11:
		if len(h.readers) > 0 {
			h.readers[0].Close()
			h.readers = h.readers[1:]
		}
	case 12:
		if h.manifest != nil {
			h.merge()
		}
	}
	if h.random.IntN(40) == 0 {
		h.abandon()
		h.stale, h.inherited = nil, h.keys("")
	}
}

// merge joins some adjacent segments of the current lineage, if there are any.
func (h *history) merge() {
	run := slices.DeleteFunc(slices.Clone(h.manifest.Segments), func(s meta.SegmentRef) bool {
		return slices.Contains(h.inherited, s.Key)
	})
	if len(run) < 2 {
		return
	}
	run = run[h.random.IntN(len(run)-1):]
	run = run[:2+h.random.IntN(len(run)-1)]
	ref, err := h.store.Merge(h.t.Context(), h.manifest, h.row.Epoch, run)
	must(h.t, err)
	h.mark(&ref, run...)
	h.writeSlowly()
}

// writeSlowly writes the newest mark's index objects, collects for longer than the grace, and then
// writes its manifest.
func (h *history) writeSlowly() {
	step, before := h.step(), h.keys("manifests/")
	must(h.t, h.store.PutManifest(h.t.Context(), step))
	must(h.t, h.objects.Delete(h.t.Context(), []string{step.Manifest.Key()}))
	h.ahead = slices.DeleteFunc(h.keys("manifests/"), func(key string) bool { return slices.Contains(before, key) })
	for range 1 + 2*h.random.IntN(2) {
		h.collectAndCheck()
		time.Sleep(time.Minute)
	}
	h.ahead = nil
	if h.random.IntN(3) == 0 {
		h.stale = h.manifest
	}
	if h.manifest != nil {
		lists, err := h.store.SegmentLists(h.t.Context(), h.manifest)
		must(h.t, err)
		for _, s := range slices.Concat(lists...) {
			h.lastNamed[s.Key] = time.Now()
		}
	}
	h.write()
}

func (h *history) collectAndCheck() {
	h.amend = nil
	if h.stale != nil && h.random.IntN(3) == 0 {
		h.believe(h.stale)
	}
	time.Sleep(time.Duration(h.random.IntN(40)) * time.Second)
	if h.collect() == 0 {
		return
	}
	h.wantPresent(h.inherited...)
	h.wantPresent(h.ahead...)
	for key, at := range h.lastNamed {
		if time.Since(at) < h.store.Grace() {
			h.wantPresent(key)
		}
	}
	if h.manifest == nil {
		return
	}
	inUse := append(slices.Clone(h.pins), h.manifest)
	for _, m := range inUse {
		h.wantPresent(m.Key())
	}
	for _, r := range h.readers {
		inUse = append(inUse, r.Manifest())
	}
	objects := h.contents()
	for _, m := range inUse { // Fsck checks a manifest as if it were the only one.
		maps.DeleteFunc(objects, func(key string, _ []byte) bool { return isManifest(key) })
		data, err := m.Encode()
		must(h.t, err)
		objects[m.Key()] = data
		h.audit(objects)
	}
}

// finish releases all snapshots and readers, and expects all garbage to be deleted.
func (h *history) finish(elect bool) {
	h.wantReadable()
	for _, r := range h.readers {
		r.Close()
	}
	h.pins, h.stale, h.readers = nil, nil, nil
	h.archive(1, 1)
	if elect {
		h.elect()
	}
	for range 8 {
		h.collectAndCheck()
		time.Sleep(time.Hour)
	}
	must(h.t, h.collector.deleteDue(h.t.Context())) // An ordinary round has no scan.
	for _, key := range h.audit(h.contents()) {
		if !slices.Contains(h.inherited, key) {
			h.t.Errorf("%s is left over, want it deleted", key)
		}
	}
	h.wantPresent(dueKeys(h.collector.queue, time.Now())...) // The queue forgets what is gone.
	h.wantReadable()
}

// Rows: T7
// In any order of uploads, merges, trims, elections, snapshots, readers, stale views and new lineages,
// the collector deletes nothing that is in use or within its grace, and in the end no garbage is left.
func TestT7_AnyOrderOfEverything(t *testing.T) {
	seeds := *histories
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withLeader(t, tiering.Options{Grace: time.Minute, Twins: narrow(3)}, func(t *testing.T, l *leader) {
				l.notify = seed%2 == 1
				h := &history{leader: l, random: rand.New(rand.NewPCG(seed, 21)), lastNamed: map[string]time.Time{}}
				for range 70 {
					h.act()
					if h.random.IntN(3) == 0 {
						h.collectAndCheck()
					}
				}
				h.finish(seed%4 < 2)
			})
		})
	}
}
