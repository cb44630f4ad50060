package gc

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// narrow makes manifests move their segments into index objects of n entries.
func narrow(n int) tiering.Twins { return tiering.Twins{ManifestWidth: n} }

// Rows: T7
// The quorum is lost for longer than any grace, between an upload and its mark and between the mark
// and its manifest. A mutation that finds garbage by age deletes the segment.
func TestT7_GarbageByLogNotByAge(t *testing.T) {
	archiveSlowly := func(l *leader) {
		age := func() {
			for range 3 {
				l.collect()
				time.Sleep(1000 * time.Hour)
			}
		}
		l.archive(1, 9)
		ref := l.upload(9)
		age()
		l.mark(ref)
		age()
		l.restart()
		l.elect()
		age()
		l.write()
		age()
	}
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		archiveSlowly(l)
		l.wantReadable()
	})
	withLeader(t, tiering.Options{Twins: tiering.Twins{GarbageByAge: time.Hour}}, func(t *testing.T, l *leader) {
		archiveSlowly(l)
		var damaged *tiering.DamagedError
		if _, err := l.read(l.reader(), 0, 1<<20); !errors.As(err, &damaged) {
			t.Fatalf("read with the mutation = %v, want a missing segment", err)
		}
	})
}

// Rows: T7
// The unnamed objects of an ended epoch are deleted, over several pages of a listing. Nothing else is.
func TestT7_ThousandsOfObjects(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		keep := l.archive(1, 9)
		garbage := l.putUnnamed(10_501, l.row.ID, termOf(l.row))
		l.elect()
		recreated, nested := l.row.ID, l.row.ID
		recreated.Incarnation++
		nested.Stream.Name += "/" + meta.Hex(l.row.ID.Incarnation)
		unknown := []string{l.put("streams/" + l.row.ID.Key() + "/notes.txt")}
		keep = slices.Concat(keep, unknown,
			l.putUnnamed(1, l.row.ID, termOf(l.row)),
			l.putUnnamed(1, l.row.ID, Term{l.row.Lineage - 1, 1}),
			l.putUnnamed(1, l.row.ID, Term{l.row.Lineage + 1, 1}),
			l.putUnnamed(1, recreated, Term{l.row.Lineage, 1}),
			l.putUnnamed(1, nested, Term{l.row.Lineage, 1}))

		total, unknowns := 0, 0
		for after, more := "", true; more; more = after != "" {
			found, page := l.find(700, after)
			if page.Listed > 700+10 {
				t.Fatalf("one page listed %d objects, want about 700 at most", page.Listed)
			}
			total += len(found.Garbage)
			unknowns += page.Unknown
			after = page.After
		}
		if total != len(garbage) || unknowns != 1 {
			t.Fatalf("the pages had %d garbage objects and %d unknown keys, want %d and 1", total, unknowns, len(garbage))
		}

		l.bucket.Inject(fault.Fault{Op: fault.Delete, Times: -1, Refuse: garbage[600:603]}) // B102
		l.wantFailed(3, len(garbage)-3)
		l.bucket.Clear()
		l.wantDeleted(3)
		if _, page := l.find(0, ""); page.OtherLineages != 2 || !slices.Equal(page.UnknownKeys, unknown) {
			t.Errorf("scan = %+v, want 2 objects of other lineages and the unknown key %q", page, unknown)
		}
		l.wantSegments(keep...)
		l.wantReadable()
	})
}

// B46, B47, B69, B74: an upload with an unknown outcome leaves an object. It is deleted once nothing
// can name it: by the process that gave it up, or after a restart by the next epoch.
func TestUnknownUploadIsGivenUpAndCollected(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.bucket.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Times: 2, After: bucket.ErrUnknown})
		named := l.archive(1, 9)
		if objects, givenUp := len(l.keys("streams/")), l.store.Stats().UploadsGivenUp; objects != 3 || givenUp != 2 {
			t.Fatalf("%d objects and %d uploads given up, want 3 and 2", objects, givenUp)
		}
		l.bucket.Inject(fault.Fault{Op: fault.Delete, Before: bucket.ErrUnavailable})
		l.wantFailed(2, 0)
		l.wantDeleted(2)
		l.wantSegments(named...)
		if keys := l.store.GivenUp(); len(keys) != 0 {
			t.Fatalf("uploads given up = %q, want none after their deletion", keys)
		}

		l.bucket.Inject(fault.Fault{Op: fault.Put, Key: "streams/", After: bucket.ErrUnknown})
		l.archive(1, 9)
		l.restart()
		l.wantDeleted(0)
		l.elect()
		l.wantDeleted(1)
		l.wantReadable()
	})
}

// B49: the second upload of a range makes a mark that does not apply, so its object is garbage.
func TestSecondMarkOfARangeIsGarbage(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		second := l.upload(9)
		named := l.archive(1, 0)
		l.store.GiveUp(second.Key)
		l.wantDeleted(1)
		l.wantSegments(named...)
		l.wantReadable()
		if _, err := tiering.Next(l.row.ID, l.manifest, l.commit(entry.Mark, nil), &l.markPayload, l.vector); err == nil {
			t.Fatal("a repeated mark made a manifest, want an error")
		}
	})
}

// Rows: T3
// A leader is replaced during an upload. The object arrives after the next leader's first scan.
func TestT3_DeposedUploadIsGarbage(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.append(9)
		hold := l.bucket.Hold(fault.Fault{Op: fault.Put, Key: "streams/", Times: 1})
		uploaded := make(chan error, 1)
		deposed, sealed := l.store, l.seal()
		go func() {
			_, err := deposed.UploadSegment(t.Context(), sealed)
			uploaded <- err
		}()
		<-hold.Arrived()
		l.restart()
		l.elect()
		named := l.archive(1, 3)
		l.wantDeleted(0)
		hold.Release()
		must(t, <-uploaded)
		l.wantReadable()
		l.wantDeleted(1)
		l.wantSegments(named...)
		l.wantReadable()
	})
}

// B100: nothing is deleted after a listing that ended with an error.
func TestFailedListingDeletesNothing(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.archive(1, 5)
		l.store.GiveUp(l.upload(5).Key)
		for _, folder := range []string{"streams/", "manifests/", "claims/"} {
			l.bucket.Inject(fault.Fault{Op: fault.List, Key: folder, After: bucket.ErrInvalid})
			if deleted, err := l.tryCollect(); err == nil || deleted != 0 {
				t.Fatalf("%s: %d objects deleted (error %v), want none and an error", folder, deleted, err)
			}
		}
		l.wantDeleted(1)
	})
}

// Rows: T7
// What a written manifest names stays, even if the leader knows only an older manifest.
func TestT7_StaleViewOfTheManifest(t *testing.T) {
	for known := range 3 {
		withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
			named := l.archive(known, 5)
			l.believe(l.manifest)
			named = append(named, l.archive(3-known, 5)...)
			l.upload(2)
			l.restart()
			l.elect()
			l.collect()
			l.collect()
			l.wantSegments(named...)
			l.wantReadable()
			if m, err := l.newest(t.Context()); err != nil || m.ID() != l.manifest.ID() {
				t.Fatalf("newest manifest = %v, %v, want %s", m, err, l.manifest.Key())
			}
		})
	}
}

func TestBaseProtectsItsSegmentsInANewLineage(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		named := l.archive(1, 5)
		l.abandon()
		l.upload(5)
		l.elect()
		l.wantDeleted(1)
		l.wantSegments(named...)
		l.wantReadable()
	})
}

// The cluster from which this one was restored may still be running, until an operator says that it is not.
func TestObjectsOfAnEarlierGenerationWaitForTheOperator(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		own := l.row.Lineage
		l.row.Lineage = meta.NewLineage(1, 1)
		l.log[0].Lineage = l.row.Lineage
		l.archive(1, 5)
		later := *l.manifest // The other cluster continues.
		later.Mark += 1000
		data, err := later.Encode()
		must(t, err)
		_, err = l.objects.Put(t.Context(), later.Key(), bucket.Bytes(data), bucket.PutOptions{})
		must(t, err)

		l.row.Lineage = own
		l.elect()
		named := l.archive(1, 5)
		l.trim(10)
		l.elect()
		l.wantDeleted(0)
		if _, page := l.find(0, ""); page.OtherLineages != 1 {
			t.Errorf("scan = %+v, want 1 object of another lineage", page)
		}
		must(t, l.catalog.Restore().Inherit(t.Context()))
		l.collect()
		l.wantSegments(named...)
	})
}

// Rows: T7
// The unnamed objects of a hibernating shard are garbage up to and including the epoch of its row.
func TestT7_HibernatingShard(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		named := l.archive(1, 4)
		l.putUnnamed(1, l.row.ID, Term{l.row.Lineage, 0})
		l.putUnnamed(1, l.row.ID, Term{l.row.Lineage, 1})
		later := l.putUnnamed(1, l.row.ID, Term{l.row.Lineage, 2})
		end := meta.LSN(len(l.log))
		base := catalog.Base{Through: end, Lineage: l.row.Lineage, Mark: l.manifest.Mark, Next: l.next}
		_, err := l.catalog.Shards().Hibernate(t.Context(), l.row, self, 1, base, end, 0)
		must(t, err)
		l.wantDeleted(2)
		l.wantSegments(named[0], later[0])
		l.wantReadable()
	})
}

// partialListing leaves one folder out of its listings.
type partialListing struct {
	bucket.Bucket
	omit string
}

func (b partialListing) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if (err != nil || !strings.HasPrefix(info.Key, b.omit)) && !yield(info, err) {
				return
			}
		}
	}
}

// Rows: T7
func TestT7_NothingIsDeletedWithoutItsProof(t *testing.T) {
	for name, lost := range map[string]func(*tiering.Manifest) string{
		"manifest":     (*tiering.Manifest).Key,
		"index object": func(m *tiering.Manifest) string { return m.Older[0].Key },
	} {
		withLeader(t, tiering.Options{Twins: narrow(2)}, func(t *testing.T, l *leader) {
			l.archive(7, 2)
			l.collect()
			must(t, l.objects.Delete(t.Context(), []string{lost(l.manifest)}))
			// With no segment listed, only the rule for index objects meets the missing one.
			l.options.Bucket = partialListing{l.bucket, "streams/"}
			l.restart()
			l.elect()
			if deleted, err := l.tryCollect(); !errors.Is(err, bucket.ErrNotExist) || deleted != 0 {
				t.Errorf("without the %s: %d objects deleted (error %v), want none and a missing object", name, deleted, err)
			}
		})
	}
}

// Rows: T7, T4
func TestT7_OmittedManifestsDoNotShortenTheGrace(t *testing.T) {
	withLeader(t, tiering.Options{Grace: time.Minute, Twins: narrow(2)}, func(t *testing.T, l *leader) {
		l.archive(7, 2)
		l.collect()
		l.elect()
		for range 3 {
			l.trim(l.next)
		}
		l.options.Bucket = partialListing{l.bucket, "manifests/"}
		l.restart()
		l.wantDeleted(0)
		time.Sleep(time.Minute)
		l.collect()
		l.wantSegments()
	})
}
