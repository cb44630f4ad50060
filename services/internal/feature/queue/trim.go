package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	// trimEvery is how often the finished records of an internal shard are trimmed.
	trimEvery = 5 * time.Second
	// lingerUntrimmed replaces linger while finished redriven jobs wait for their trim. The next lane tries again.
	lingerUntrimmed = 2 * time.Hour
)

// trimmer deletes the finished records of an internal shard. Redriven jobs stay while a restore may have to repeat them.
//
// A restore takes the newest archived state whose position is older than the horizon. If the position keeps moving,
// the horizon must therefore pass an offset twice: then a state with that offset is archived, and then that state is
// old enough.
type trimmer struct {
	lane *lane

	noted    meta.Micros // when position was noted
	position meta.Offset
	archived meta.Offset // a position that was in the bucket at that time
	settled  meta.Offset // a position below which no restore goes
}

func holdsRedriven(id meta.ShardID) bool { return id.Stream.Internal() && id.Shard == redrivenShard }

// awaitsTrim reports whether a shard has finished redriven jobs. Only a lane trims them.
func awaitsTrim(id meta.ShardID, st *State) bool {
	return holdsRedriven(id) && st.Position.Offset > st.Start
}

// trim is the pass of the trimmer's job.
func (t *trimmer) trim(ctx context.Context) error {
	l := t.lane
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	st, _, ended := l.shard.State(l.queue.Group)
	if ended != nil {
		return job.ErrAgain // The lane is about to end.
	}
	end := st.Position.Offset
	if holdsRedriven(l.id) {
		l.mu.Lock()
		purgedBelow := l.purgedBelow
		l.mu.Unlock()
		end = min(end, max(purgedBelow, t.advance(&st, l.service.host.MayRepeat)))
	}
	if end <= st.Start {
		return nil
	}
	if err := l.service.host.Trim(ctx, l.id, end); err != nil {
		l.service.metrics.failedStores.Inc()
		return fmt.Errorf("trimming the finished letters of %s: %w", l.queue, err)
	}
	return nil
}

// advance returns the offset below which no restore repeats a job.
func (t *trimmer) advance(st *State, mayRepeat func(meta.Micros) bool) meta.Offset {
	if !mayRepeat(st.Position.Time) {
		t.settled = st.Position.Offset
	}
	if !mayRepeat(t.noted) {
		t.settled = max(t.settled, t.archived)
		t.archived = t.position
		t.position = st.Position.Offset
		t.noted = st.Now
	}
	return t.settled
}
