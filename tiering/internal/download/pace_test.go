package download

import (
	"testing"
	"testing/synctest"
	"time"
)

const pacedBlock = 1 << 20

// scanAt fetches blocks that take 5 ms each and returns bytes a second.
func scanAt(p *pacer, blocks int) float64 {
	start := time.Now()
	for range blocks {
		time.Sleep(5 * time.Millisecond)
		p.pause(start, pacedBlock)
	}
	return float64(pacedBlock*blocks) / time.Since(start).Seconds()
}

// committing has commits come at an interval, while f runs.
func committing(p *pacer, every time.Duration, f func()) {
	done := make(chan struct{})
	defer close(done)
	p.commit()
	go func() {
		for {
			select {
			case <-time.After(every):
				p.commit()
			case <-done:
				return
			}
		}
	}()
	f()
}

// Scans go as fast as they can while nobody appends; then they keep to a rate that falls when
// rests end late, to half of what they had alone and no further, and rises again. So it is
// whether commits are many or few.
func TestScansMakeWayForAppends(t *testing.T) {
	for _, every := range []time.Duration{time.Millisecond, 200 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p := newPacer()
			alone := scanAt(p, 200)
			if want := float64(pacedBlock * 200); alone != want {
				t.Fatalf("%.0f bytes a second while nobody appends, want %.0f", alone, want)
			}
			committing(p, every, func() {
				for range 500 {
					p.adjust(2 * lateWake)
				}
				if got := scanAt(p, 400); got < 0.5*alone || got > 0.65*alone {
					t.Errorf("a commit every %v: %.0f bytes a second, %.0f alone", every, got, alone)
				}
				scanAt(p, 5000) // there is CPU enough
				if got := scanAt(p, 200); got < 0.9*alone {
					t.Errorf("a commit every %v: %.0f bytes a second though nothing was late, %.0f alone", every, got, alone)
				}
			})
			time.Sleep(time.Second)
			if got := scanAt(p, 200); got != alone {
				t.Errorf("%.0f bytes a second after the appends, %.0f before", got, alone)
			}
		})
	}
}

// A block that is due still waits for commits, and the oldest request gets the turn.
func TestScansGoOnBetweenCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, went := newPacer(), make(chan int, 3)
		p.commit()
		for _, age := range []int{1, 3, 2} {
			go func() {
				p.pause(time.Now().Add(-time.Duration(age)), 0)
				went <- age
			}()
		}
		for want := 3; want > 0; want-- {
			if synctest.Wait(); len(went) > 0 {
				t.Fatal("a request went on after one commit")
			}
			p.commit()
			if synctest.Wait(); len(went) != 1 || <-went != want {
				t.Fatalf("the request of age %d did not go on alone", want)
			}
			p.commit()
		}
	})
}

func TestLongRequestsBeginOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const long = 3 * RequestBlocks
		p, start := newPacer(), time.Now()
		committing(p, time.Millisecond, func() {
			p.request(long, long*pacedBlock)
			first := time.Now()
			if p.request(RequestBlocks, RequestBlocks*pacedBlock); time.Since(first) > 0 {
				t.Error("a short request, for whose first block somebody may wait, was held back")
			}
			p.request(long, long*pacedBlock)
			if took, want := time.Since(start), time.Second*long/2*pacedBlock/firstRate; took < want {
				t.Errorf("the second request began after %v, want %v", took, want)
			}
		})
	})
}
