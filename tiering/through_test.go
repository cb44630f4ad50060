package tiering

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/internal/download"
)

// pooledBlock is large enough for a block's memory to be used again.
const pooledBlock = 10_000

// scanned gives a test one segment of about a hundred blocks, of which only the index is cached.
func scanned(t *testing.T, change func(*Options), f func(t *testing.T, w *world, all Span)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) { o.Now, o.BlockSize = nil, pooledBlock }, change)
		w.append(3000)
		w.archive()
		spans, err := w.s.LocateAll(t.Context(), w.manifest, 0, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		w.b.ResetCounts()
		f(t, w, spans[0].Span)
	})
}

// take goes through a span, and returns how many blocks came, each the right one.
func (w *world) take(span Span, pause time.Duration) (n int, err error) {
	for b, err := range w.s.Blocks(w.t.Context(), span) {
		if err != nil {
			return n, err
		}
		time.Sleep(pause)
		if err := span.Blocks[n].Verify(b); err != nil {
			w.t.Errorf("block %d: %v", n, err)
		}
		n++
	}
	return n, nil
}

func (w *world) takeAll(span Span, pause time.Duration) {
	if n, err := w.take(span, pause); n != len(span.Blocks) || err != nil {
		w.t.Errorf("%d of %d blocks, %v", n, len(span.Blocks), err)
	}
}

func TestARangeIsCachedTheSecondTime(t *testing.T) {
	scanned(t, func(*Options) {}, func(t *testing.T, w *world, all Span) {
		before := w.s.Stats().CacheBytes
		w.takeAll(all, 0)
		if after := w.s.Stats().CacheBytes; after != before || w.b.Count(fault.Get) != 1 {
			t.Errorf("the first scan cached %d bytes, by %d requests", after-before, w.b.Count(fault.Get))
		}
		w.takeAll(all, 0)
		w.b.ResetCounts()
		if w.takeAll(all, 0); w.b.Count(fault.Get) != 0 {
			t.Errorf("the third scan made %d requests", w.b.Count(fault.Get))
		}
	})
}

func TestACorruptBlockDoesNotPass(t *testing.T) {
	scanned(t, func(*Options) {}, func(t *testing.T, w *world, all Span) {
		w.b.Inject(fault.Fault{Op: fault.Get, Corrupt: true}) // on the way, once
		w.takeAll(Span{all.Segment, all.Blocks[50:]}, 0)
		w.overwrite(all.Segment.Key, func(b []byte) []byte { b[all.Blocks[5].At+100]++; return b })
		n, err := w.take(Span{all.Segment, all.Blocks[:50]}, 0)
		if d, ok := errors.AsType[*DamagedError](err); n != 5 || !ok || d.At != all.Blocks[5].At {
			t.Errorf("%d blocks, %v", n, err)
		}
	})
}

// breaking is a bucket that sends the first parts of a long answer, and then nothing.
type breaking struct{ bucket.Bucket }

func (b breaking) Parts(ctx context.Context, key string, at int64, lengths []int64, room func(int) []byte, each func(int, []byte)) error {
	if err := b.Bucket.Parts(ctx, key, at, lengths[:min(len(lengths), download.RequestBlocks)], room, each); err != nil || len(lengths) <= download.RequestBlocks {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestARangeThatStallsInTheBucket(t *testing.T) {
	scanned(t, func(o *Options) { o.Bucket = breaking{o.Bucket} }, func(t *testing.T, w *world, all Span) {
		w.takeAll(Span{all.Segment, all.Blocks[50:]}, 0)
		began, n := time.Now(), 0
		for range w.s.Blocks(t.Context(), Span{all.Segment, all.Blocks[:50]}) {
			if n++; n == download.RequestBlocks {
				break
			}
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("a client that had enough was kept for %v", took)
		}
	})
}

func TestStalledClientsLeaveDownloadsToOthers(t *testing.T) {
	scanned(t, func(o *Options) { o.Downloads, o.CacheBytes = 4, -1 }, func(t *testing.T, w *world, all Span) {
		var stalled sync.WaitGroup
		for range 8 {
			stalled.Go(func() { w.takeAll(all, time.Hour) })
		}
		synctest.Wait()
		began := time.Now()
		if w.takeAll(all, 0); time.Since(began) > 0 {
			t.Errorf("a scan waited %v", time.Since(began))
		}
		if stalled.Wait(); w.s.downloads.Stats().Streams != 0 {
			t.Errorf("%d ranges still pass", w.s.downloads.Stats().Streams)
		}
	})
}

// While others read, release and evict the same blocks, a page stays as it is until it is
// released, and for ever if it never is.
func TestPagesKeepTheirBytes(t *testing.T) {
	for _, cache := range []int64{-1, 3 * pooledBlock, 30 * pooledBlock} {
		scanned(t, func(o *Options) { o.CacheBytes = cache }, func(t *testing.T, w *world, all Span) {
			w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: time.Millisecond})
			want := w.archived(0)
			check := func(p Page) { sameEntries(t, p.Entries, want[p.From/2:p.Next/2]) }
			var readers sync.WaitGroup
			for seed := range uint64(6) {
				readers.Go(func() { w.takeAll(all, time.Duration(seed)*time.Millisecond) })
				readers.Go(func() {
					r, rng := w.reader(), rand.New(rand.NewPCG(seed, 0))
					var kept []Page
					for at := meta.Offset(0); at < w.next; {
						p, err := r.Read(t.Context(), at, rng.IntN(2*pooledBlock))
						if err != nil {
							t.Error(err)
							return
						}
						time.Sleep(time.Duration(rng.IntN(5)) * time.Millisecond)
						if check(p); rng.IntN(20) == 0 {
							kept = append(kept, p)
						} else {
							r.Release()
							r.Release()
						}
						at = p.Next
					}
					r.Close()
					time.Sleep(time.Minute)
					for _, p := range kept {
						check(p)
					}
				})
			}
			readers.Wait()
		})
	}
}

// A window that the cache cuts short does not move on by one request for each block.
func TestReadAheadMakesWholeRequestsInASmallCache(t *testing.T) {
	scanned(t, func(o *Options) { o.CacheBytes = 64 * pooledBlock }, func(t *testing.T, w *world, all Span) {
		w.b.Inject(fault.Fault{Op: fault.Get, Times: -1, Delay: time.Millisecond})
		r := w.reader()
		for range w.s.opt.ReadAhead { // The window opens as far as it can.
			r.ahead.scan.Waited()
		}
		r.next = 2
		if _, err := readAll(t.Context(), r, r.next, 1000); err != nil {
			t.Fatal(err)
		}
		if got := int(w.b.Count(fault.Get)); got > len(all.Blocks)/download.RequestBlocks+3 {
			t.Errorf("%d requests for %d blocks", got, len(all.Blocks))
		}
	})
}

// timed is a bucket that notes requests whose time ran out.
type timed struct {
	bucket.Bucket
	late *atomic.Int32
}

func (b timed) Parts(ctx context.Context, key string, at int64, lengths []int64, room func(int) []byte, each func(int, []byte)) error {
	err := b.Bucket.Parts(ctx, key, at, lengths, room, each)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		b.late.Add(1)
	}
	return err
}

// After a request that timed out, an S3 bucket holds everybody's reads back.
func TestASlowClientMakesNoRequestTimeOut(t *testing.T) {
	for _, pause := range []time.Duration{time.Second, time.Hour} {
		var late atomic.Int32
		scanned(t, func(o *Options) { o.Bucket = timed{o.Bucket, &late} }, func(t *testing.T, w *world, all Span) {
			if w.takeAll(all, pause); late.Load() > 0 {
				t.Errorf("a request timed out for a client that takes %v for a block", pause)
			}
		})
	}
}

// Blocks of three steps. A request that breaks off inside one is gone on from; one whose beginning
// was sent damaged is never completed.
func TestLargeBlocksPassInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(o *Options) {
			o.Now, o.BlockSize, o.CacheBytes, o.Bucket = nil, 5*download.StreamStep/2, -1, breaking{o.Bucket}
		})
		w.append(20_000)
		w.archive()
		spans, err := w.s.LocateAll(t.Context(), w.manifest, 0, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		all := spans[0].Span
		fetch := func() (got []byte, _ error) {
			for b, err := range w.s.Blocks(t.Context(), all) {
				if got = append(got, b...); err != nil {
					return got, err
				}
			}
			return got, nil
		}
		first, last := all.Blocks[0], all.Blocks[len(all.Blocks)-1]
		want, _ := w.b.Get(t.Context(), all.Segment.Key, first.At, last.At+int64(last.Len)-first.At)
		if got, err := fetch(); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes that are not the %d of the span: %v", len(got), len(want), err)
		}
		w.b.Inject(fault.Fault{Op: fault.Get, Corrupt: true})
		if got, err := fetch(); len(got) != 2*download.StreamStep || !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("%d bytes of a damaged block: %v", len(got), err)
		}
	})
}

func TestARangeThatPassesAgainIsKeptOnDisk(t *testing.T) {
	scanned(t, onDisk(t.TempDir()), func(t *testing.T, w *world, all Span) {
		for i, want := range []int{1, 1, 0} {
			w.b.ResetCounts()
			if w.takeAll(Span{all.Segment, all.Blocks[:20]}, time.Millisecond); int(w.b.Count(fault.Get)) != want {
				t.Errorf("scan %d made %d requests, want %d", i+1, w.b.Count(fault.Get), want)
			}
			time.Sleep(time.Minute)
		}
	})
}
