package kafka_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A rewind calls lose, and returns a cluster whose shard lacks what that has appended.
type rewind func(w *world, id meta.ShardID, lose func()) *world

func rewindByRestore(w *world, _ meta.ShardID, lose func()) *world {
	snapshot := w.snapshotForRestore()
	lose()
	return w.restoredFromBucket(snapshot)
}

func rewindByAbandon(w *world, id meta.ShardID, lose func()) *world {
	w.Settle()
	survivor := w.Leader(id).Others()[0]
	survivor.Kill()
	lose()
	w.abandonAllBut(survivor, id)
	return w
}

func (w *world) abandonAllBut(survivor *nodetest.Node, id meta.ShardID) {
	var lost []meta.StorageID
	for _, n := range survivor.Others() {
		member, _ := n.Broker.Identity()
		lost = append(lost, member.Storage)
		n.Kill()
	}
	w.revive(survivor)
	w.Settle()
	_, err := survivor.Broker.Abandon(w.t.Context(), id, lost, false)
	w.Must(err)
	w.Start()
}

func TestAProducerContinuesWithoutItsLastBatches(t *testing.T) {
	for name, rewind := range map[string]rewind{
		"restore": rewindByRestore,
		"abandon": rewindByAbandon,
		"two restores": func(w *world, id meta.ShardID, lose func()) *world {
			return rewindByRestore(w, id, lose).restoredFromBucket("")
		},
		"restore with earlier logs": func(w *world, id meta.ShardID, lose func()) *world {
			w.Settle()
			var logs []restore.LogDir
			for _, n := range w.Nodes {
				logs = append(logs, restore.LogDir{FS: n.Disk.KillClone(), Dir: n.LogDir().Dir})
			}
			bucket := nodetest.CloneBucket(w.t, w.Bucket)
			lose()
			w.Kill()
			c, _ := w.Restored(bucket, restore.Options{Logs: logs})
			return worldOf(w.t, w.settings, c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := hibernating()
			s.brokers = 3
			bubble(t, s, func(t *testing.T, w *world) {
				id := w.createTopic("t", 1).Shard(0)
				w.Append(id, "first")
				c := w.dial(w.Leader(id))
				c.produceOne(produceAs(1, 0, 0, "a"), producedAt(1))
				c.produceOne(produceAs(2, 0, 0, "x"), producedAt(2))
				w = rewind(w, id, func() {
					c.produceOne(produceAs(1, 0, 1, "lost"), producedAt(3))
					c.produceOne(produceAs(2, 1, 0, "lost"), producedAt(4))
				})
				w.Append(id, "second")
				c = w.dial(w.Leader(id))
				gap := produceFailed(kafka.CodeOutOfOrderSequenceNumber)
				c.produceOne(produceAs(1, 0, 0, "a"), producedAt(1))
				c.produceOne(produceDamaged(produceAs(1, 0, 2, "b")), produceFailed(kafka.CodeCorruptMessage))
				c.produceOne(produceAs(1, 0, 3, "early"), gap)
				c.produceOne(produceAs(1, 0, 2, "b"), producedAt(4))
				c.produceOne(produceAs(1, 0, 2, "b"), producedAt(4))
				c.produceOne(produceAs(1, 0, 4, "early"), gap)
				c.produceOne(produceAs(1, 0, 1, "lost"), gap)

				w.awaitHibernation(id)
				w.Append(id, "third")
				c = w.dial(w.Leader(id))
				c.produceOne(produceAs(1, 0, 4, "early"), gap)
				c.produceOne(produceAs(2, 1, 1, "y"), producedAt(6))
				w.wantStoredValues(id, "first a x second b third y")
			})
		})
	}
}

// The survivor has a batch that it does not know to be committed, so the cut lies before that batch.
func TestAProducerContinuesAfterABatchBeyondTheCut(t *testing.T) {
	bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
		id := w.createTopic("t", 1).Shard(0)
		w.Append(id, "first")
		w.Settle()
		leader := w.Leader(id)
		survivor, next := leader.Others()[0], leader.Others()[1]
		w.dial(leader).produceOne(produceAs(1, 0, 0, "a"), producedAt(1))
		w.Settle()
		survivor.Kill()
		w.Lead(next, id)
		w.dial(next).produceOne(produceAs(1, 0, 1, "lost"), producedAt(2))
		w.abandonAllBut(survivor, id)
		w.Append(id, "second")
		c := w.dial(w.Leader(id))
		if cut := c.epochEnd("t", 1).EndOffset; cut < 0 || cut > 1 {
			t.Fatalf("the cut is at offset %d, want it before the producer's batch", cut)
		}
		c.produceOne(produceAs(1, 0, 2, "b"), producedAt(3))
	})
}

func TestATransactionalProducerAfterAnAbandon(t *testing.T) {
	for _, open := range []bool{false, true} {
		bubble(t, settings{brokers: 3}, func(t *testing.T, w *world) {
			id := w.createTopic("t", 1).Shard(0)
			p := w.transactor("p", true)
			p.write("a")
			p.end(true, 0)
			rewindByAbandon(w, id, func() {
				if p.write("lost"); !open {
					p.end(true, 0)
					w.Settle()
				}
			})
			if open { // The transaction must not commit without its lost batch.
				p.produce("torn", kafka.CodeInvalidProducerEpoch)
				p = w.transactor("p", true)
			}
			p.write("b")
			p.end(true, 0)
			w.wantStoredValues(id, "a b")
		})
	}
}
