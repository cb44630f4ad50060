package feature_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// finishRedriven runs a job that was a dead letter, and returns the shard with the redriven jobs.
func (w *queueWorld) finishRedriven(value string) meta.ShardID {
	w.T.Helper()
	w.add(0, value)
	w.ok(w.await(value+"#1").Reject(w.ctx, "broken"))
	w.ok(errorOf(w.RedriveAll(w.ctx)))
	w.ok(w.await(value + "#1").Ack(w.ctx))
	letters := w.internalStreams()[0]
	return meta.ShardID{Stream: letters.Name, Incarnation: letters.Incarnation, Shard: 1}
}

func (w *queueWorld) startOf(id meta.ShardID) meta.Offset {
	w.T.Helper()
	stored, err := w.Leader(id).Broker.Positions(w.ctx, id, "")
	w.ok(err)
	return stored.Start
}

func TestARestoreRepeatsARedrivenJobWhoseOutputIsLost(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		redriven := w.finishRedriven("old")
		w.Within(15*time.Minute, "the old job is trimmed", func() bool { return w.startOf(redriven) == 1 })

		w.add(0, "job")
		w.ok(w.await("job#1").Reject(w.ctx, "broken"))
		w.Advance(12 * time.Minute)
		w.ok(errorOf(w.RedriveAll(w.ctx)))
		running := w.await("job#1")
		w.Append(w.Create("n/output", 1)[0], "this is never archived")
		w.ok(running.Ack(w.ctx))
		w.Advance(2 * time.Minute)
		w.expect("")
		w.Must(w.Leader(redriven).Broker.Archive(w.ctx, redriven))
		if notices := w.crashAndRestore(); strings.Contains(notices, "may skip") {
			t.Errorf("the notices are %q, want none about skipped jobs", notices)
		}
		w.ok(w.await("job#1").Ack(w.ctx))
		w.expect("")
	})
}

func TestRedrivenJobsAreTrimmedWhileOthersFollow(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		var redriven meta.ShardID
		for range 9 {
			w.Advance(4 * time.Minute)
			redriven = w.finishRedriven("job")
		}
		if start := w.startOf(redriven); start == 0 || start > 7 {
			t.Errorf("the redriven jobs start at offset %d, want the oldest trimmed and the newest kept", start)
		}
	})
}

func TestARestoreNamesRedrivenJobsThatAStuckHorizonHasNotKept(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.PauseJob(job.Horizon)
		redriven := w.finishRedriven("job")
		w.Within(7*time.Minute, "the job is trimmed after six times the grace", func() bool { return w.startOf(redriven) == 1 })
		w.Must(w.Leader(redriven).Broker.Archive(w.ctx, redriven))
		if notices := w.crashAndRestore(); !strings.Contains(notices, "may skip records of its redriven jobs") {
			t.Errorf("the notices are %q, want the redriven jobs named", notices)
		}
	}, "--sweep-grace=1m")
}

func TestAPurgeErasesARedrivenJobThatIsKeptForARestore(t *testing.T) {
	for name, purgeFirst := range map[string]bool{"finished before the purge": false, "skipped after the purge": true} {
		t.Run(name, func(t *testing.T) {
			withFeed(t, func(t *testing.T, w *feedWorld) {
				q := w.queue(feedStream)
				w.source("a", "private")
				w.bury(1)
				w.Must(errorOf(q.RedriveAll(w.Context())))
				if purgeFirst {
					w.purge("n/chat/a")
					w.drain(q)
				} else {
					w.drain(q, "private")
					if w.purge("n/chat/a").DeadLettersPending {
						t.Error("the purge says that the finished job is not erased yet")
					}
				}
				name := meta.DeadLetterStream(w.feed.Stream, w.feed.Incarnation, "workers")
				row, err := w.Any().Catalog.Stream(w.Context(), name)
				w.Must(err)
				redriven := row.Shard(1)
				w.Within(10*time.Second, "the redriven job is trimmed", func() bool {
					stored, err := w.Leader(redriven).Broker.Positions(w.Context(), redriven, "")
					w.Must(err)
					return stored.Start == 1
				})
			})
		})
	}
}

func TestADescriptionHasRedrivenJobsTrimmedAfterAChangeOfLeader(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		redriven := w.finishRedriven("job")
		w.Advance(time.Minute) // The waits of the last receive end.
		w.Lead(w.Leader(redriven).Others()[0], redriven)
		w.describe()
		w.Within(15*time.Minute, "the job is trimmed", func() bool { return w.startOf(redriven) == 1 })
	})
}

func TestThePurgeOfAnUnfinishedRedrivenJobLetsItsShardHibernate(t *testing.T) {
	withFeed(t, func(t *testing.T, w *feedWorld) {
		q := w.queue(feedStream)
		w.source("a", "private")
		w.bury(1)
		w.Advance(time.Minute) // The waits of the last receive end.
		w.Must(errorOf(q.RedriveAll(w.Context())))
		row, err := w.Any().Catalog.Stream(w.Context(), meta.DeadLetterStream(w.feed.Stream, w.feed.Incarnation, "workers"))
		w.Must(err)
		w.AwaitHibernation(row.Shard(1))
		if !w.purge("n/chat/a").DeadLettersPending {
			t.Error("the purge says that the unfinished job is erased")
		}
		if !w.Hibernates(row.Shard(1)) {
			t.Error("the purge has woken the shard, in which it can trim nothing")
		}
	}, "--hibernate-after=1m")
}
