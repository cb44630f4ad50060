package gc

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// mergeLast merges the last n segments, and returns the key of the result.
func (l *leader) mergeLast(n int) string {
	inputs := l.manifest.Segments[len(l.manifest.Segments)-n:]
	merged, err := l.store.Merge(l.t.Context(), l.manifest, l.row.Epoch, inputs)
	must(l.t, err)
	l.mark(&merged, inputs...)
	l.write()
	return merged.Key
}

// wantHeld checks that a collection fails and deletes nothing, and whether it notes damage.
func (l *leader) wantHeld(noted bool) {
	l.t.Helper()
	before := l.keys("")
	if err := l.collector.Collect(l.t.Context(), l.row.ID); err == nil {
		l.t.Error("the collection succeeded, want an error")
	}
	l.wantPresent(before...)
	note, err := l.catalog.Damage().OfShard(l.t.Context(), l.row.ID)
	if must(l.t, err); (note.Revision != 0) != noted {
		l.t.Errorf("note of damage = %+v, want one: %t", note, noted)
	}
}

// Rows: T7
func TestT7_NothingIsDeletedBeforeItsReplacementIsRead(t *testing.T) {
	for name, replace := range map[string]func(*leader) string{
		"merged segment": func(l *leader) string { return l.mergeLast(3) },
		"segment that was merged twice": func(l *leader) string {
			must(l.t, l.objects.Delete(l.t.Context(), []string{l.mergeLast(2)}))
			inputs := l.manifest.Segments
			first, err := l.store.LoadStored(l.t.Context(), l.row.ID, l.manifest.Parent)
			must(l.t, err)
			merged, err := l.store.Merge(l.t.Context(), first, l.row.Epoch, first.Segments)
			must(l.t, err)
			l.mark(&merged, inputs...)
			l.write()
			return merged.Key
		},
		"merged segment after a restart": func(l *leader) string {
			defer l.restart()
			return l.mergeLast(3)
		},
		"manifest": func(l *leader) string { return l.manifest.Key() },
		"index object": func(l *leader) string {
			l.archive(12, 2)
			l.trim(l.manifest.Older[0].NextOffset)
			l.trim(l.start)
			return l.manifest.Older[0].Key
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, tiering.Options{Twins: tiering.Twins{ManifestWidth: 4}}, func(t *testing.T, l *leader) {
				l.notify = true
				l.archive(3, 2)
				key := replace(l)
				l.wantReadable() // The cache must not count as proof.
				sound, _, err := l.objects.Load(t.Context(), key, 1<<20)
				must(t, err)
				put := func(data []byte) {
					_, err := l.objects.Put(t.Context(), key, bucket.Bytes(data), bucket.PutOptions{})
					must(t, err)
				}
				flipped := slices.Clone(sound)
				flipped[len(flipped)/2] ^= 1
				for _, data := range [][]byte{flipped, sound[:len(sound)/2]} {
					put(data)
					l.wantHeld(true)
				}
				must(t, l.objects.Delete(t.Context(), []string{key}))
				l.wantHeld(true)
				put(sound)
				l.collect()
				l.wantReadable()
				if n := l.queued(); n != 0 {
					t.Errorf("%d objects are queued after the replacement is back, want none", n)
				}
			})
		})
	}
}

func TestAFailedReadOfAReplacementIsNotDamage(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.archive(3, 2)
		merged := l.mergeLast(3)
		for _, cause := range []error{meta.ErrUnavailable, bucket.ErrDenied} {
			end := l.bucket.Inject(fault.Fault{Op: fault.Get, Key: merged, Before: cause, Times: -1})
			l.wantHeld(false)
			end()
			time.Sleep(restFactor * time.Minute)
		}
		l.bucket.Inject(fault.Fault{Op: fault.Get, Key: merged, Corrupt: true})
		l.collect()
		l.wantSegments(merged)
	})
}

func TestSlowReplacementsAreReadOnceInSeveralPasses(t *testing.T) {
	withLeader(t, tiering.Options{Downloads: 3}, func(t *testing.T, l *leader) {
		var merged []string
		for range 5 {
			l.archive(3, 2)
			merged = append(merged, l.mergeLast(3))
		}
		l.bucket.Inject(fault.Fault{Op: fault.Get, Delay: verifyFor/2 + time.Second, Times: -1})
		l.bucket.ResetCounts()
		l.collect()
		if got := l.bucket.Count(fault.Get); got != 5 {
			t.Errorf("the collection read segments %d times, want 5", got)
		}
		l.wantSegments(merged...)
	})
}

func TestACollectionKeepsTheInheritedInputsOfALostSegment(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		own := l.row.Lineage
		l.row.Lineage = meta.NewLineage(1, 1) // The cluster from which this one was restored.
		l.log[0].Lineage = l.row.Lineage
		inputs := l.archive(3, 2)
		must(t, l.objects.Delete(t.Context(), []string{l.mergeLast(3)}))
		l.row.Lineage = own
		must(t, l.catalog.Restore().Inherit(t.Context()))
		l.elect()
		l.wantHeld(true)
		l.wantPresent(inputs...)
	})
}

func TestABucketThatIsFastEnoughForReadersIsCollected(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.archive(3, 2)
		merged := l.mergeLast(3)
		l.bucket.Inject(fault.Fault{Op: fault.Get, Delay: 20 * time.Second, Times: -1})
		l.collect()
		l.wantSegments(merged)
	})
}
