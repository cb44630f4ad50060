package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// refuseInLane passes a refused batch through a lane, and returns its ticket.
func refuseInLane(ls *lanes, partition int32, p batch.Producer) *ticket {
	t := new(ticket)
	ls.enter(t, topicPartition{"t", partition}, p)
	t.submitted()
	_ = t.finish(meta.ErrUnavailable)
	t.report()
	return t
}

func TestLanesOfAConnectionAreBounded(t *testing.T) {
	ls := &lanes{all: map[topicPartition]*lane{}}
	var open ticket
	ls.enter(&open, topicPartition{"open", 0}, batch.NoProducer())
	for partition := range int32(3 * manyLanes) {
		if refuseInLane(ls, partition, batch.Producer{ID: 1}); len(ls.all) > 2*manyLanes {
			t.Fatalf("the connection has %d lanes, want at most %d", len(ls.all), 2*manyLanes)
		}
	}
	if ls.all[topicPartition{"open", 0}] != open.lane {
		t.Error("a lane with an open batch was removed")
	}
}

func TestALaneForgetsAnUnstoredBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls := &lanes{all: map[topicPartition]*lane{}}
		for _, row := range []struct {
			after    time.Duration
			producer batch.Producer
			follows  bool
		}{
			{0, batch.Producer{ID: 1, Sequence: 1<<31 - 1}, false},
			{0, batch.Producer{ID: 1, Sequence: 3}, true},
			{0, batch.Producer{ID: 1, Epoch: 1, Sequence: 4}, false},
			{unstoredFor / 2, batch.Producer{ID: 1, Epoch: 1, Sequence: 5}, true},
			{unstoredFor / 2, batch.Producer{ID: 1, Epoch: 1, Sequence: 6}, false},
			{0, batch.Producer{ID: 2, Epoch: 1, Sequence: 7}, false},
		} {
			time.Sleep(row.after)
			if got := refuseInLane(ls, 0, row.producer).follows; got != row.follows {
				t.Errorf("%+v: follows = %v", row, got)
			}
		}
	})
}
