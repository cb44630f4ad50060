package feature_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestKeysDoNotOverlapThroughRedrivesHandoversAndKills(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		const keys, jobs = 6, 600
		w.configure(sdk.QueueSettings{Ordered: true})
		var records []sdk.Record
		for i := range jobs {
			records = append(records, sdk.Record{Key: []byte{byte(i % keys)}})
		}
		w.send(records...)
		w.Delay(2*time.Millisecond, 5*time.Millisecond)
		var running, started [keys]atomic.Int64
		var successes atomic.Uint64
		var rejections atomic.Uint64
		var redriven int
		var worker sync.WaitGroup
		worker.Go(func() {
			w.workDuring(3*time.Minute, 2*keys, func(j *sdk.Job) error {
				key := j.Key[0]
				defer running[key].Add(-1)
				if running[key].Add(1) > 1 {
					t.Errorf("offset %d started while another job of its key was running", j.Offset)
				}
				if !j.Redriven && started[key].Add(1)-1 != int64(j.Offset/keys) {
					t.Errorf("offset %d started out of order", j.Offset)
				}
				time.Sleep(time.Duration(j.Offset%11) * 60 * time.Millisecond)
				if !j.Redriven && j.Offset%7 == 0 && j.Offset < jobs/2 {
					rejections.Add(1)
					return sdk.Reject(errHandlerFailed)
				}
				successes.Add(1)
				return nil
			})
		})
		for round := range 40 {
			time.Sleep(700 * time.Millisecond)
			count, err := w.RedriveAll(w.ctx)
			w.ok(err)
			redriven += count
			id := w.shard(0)
			if round%2 == 1 {
				id = w.internalStreams()[0].Shard(1)
			}
			if n := w.Leader(id); round%9 == 4 {
				n.Kill()
				n.Start()
				w.AwaitHealthy()
			} else {
				w.Lead(n.Others()[0], id)
			}
		}
		worker.Wait()
		// A change of leader can duplicate a dead letter, so the redriven ones are counted.
		if got, want := successes.Load()+rejections.Load(), uint64(jobs+redriven); got != want {
			t.Errorf("the handler ran %d times, want %d", got, want)
		}
	})
}

func TestRunningRedrivenJobKeepsItsKeyThroughAReset(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.send(sdk.Record{Key: []byte("k"), Value: []byte("a")}, sdk.Record{Key: []byte("k"), Value: []byte("b")})
		w.ok(w.expect("a#1")[0].Reject(w.ctx, "bad"))
		_, err := w.RedriveAll(w.ctx)
		w.ok(err)
		redriven := w.expect("a#1")[0]
		_, err = w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{Offset: 1}, sdk.CommitOptions{Rewind: true})
		w.ok(err)
		w.ok(redriven.Extend(w.ctx, 0))
		w.expect("")
	})
}
