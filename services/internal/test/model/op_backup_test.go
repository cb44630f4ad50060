package model

import (
	"context"
	"errors"
	"slices"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

// copyBackup brings the cluster's second bucket up to date, and sometimes continues from that.
func (r *run) copyBackup() {
	id := r.snapshot()
	if r.oneIn(3) { // The copy must carry this along, although its snapshot has the stream.
		if r.oneIn(2) || slices.ContainsFunc(r.list(""), isFeed) { // For feeds, a copy has only the purges of its snapshot.
			r.deleteStream()
		} else {
			r.purgeName()
		}
		r.awaitDeletes()
	}
	r.say("copy snapshot %s to the second bucket, and run fsck there", id)
	own, second := r.target.buckets()
	_, err := backup.Copy(context.Background(), backup.CopyOptions{From: own, To: second, Snapshot: id})
	must(err)
	checkFsck(journal.In(second))
	if r.oneIn(3) {
		r.restore(restoration{fromCopy: true})
		r.checkAll()
		return
	}
	r.say("restore the second bucket into a third, and check that cluster")
	r.checkRestore(restoration{fromCopy: true}, r.model)
}

// damageDerivable damages an object that holds no records. The cluster must repair it by itself, and a
// restore must do without it.
func (r *run) damageDerivable() {
	r.snapshot()
	kind := oneOf(r, "level marker", "journal checkpoint", "journal entry", "index part", "root", "snapshot descriptor", "tombstone", "folded tombstones", "claim")
	harm := oneOf(r, nodetest.Missing, nodetest.Truncated, nodetest.Flipped)
	own, _ := r.target.buckets()
	key := ""
	for object, err := range own.List(context.Background(), "", "") {
		if must(err); nodetest.KindOf(object.Key) == kind {
			key = max(key, object.Key)
		}
	}
	if key == "" || kind == "claim" && harm == nodetest.Missing { // That needs --adopt-bucket.
		return
	}
	r.say("damage the %s %s (%s)", kind, key, harm)
	if err := harm.Apply(context.Background(), own, key); !errors.Is(err, bucket.ErrNotExist) {
		must(err)
	}
	if kind != "snapshot descriptor" && r.oneIn(2) { // Only a snapshot has the streams without records or settings.
		r.say("restore into another bucket, and check that cluster")
		r.checkRestore(restoration{acceptLoss: true}, r.model)
	}
	if kind == "root" && r.flipped { // The new root names every pack, and those of an earlier cluster stay as they are.
		r.confirm()
	}
	if kind == "root" { // A snapshot may fail until the compactor has replaced the only root.
		within(r.background, func() {
			first := r.trySnapshot()
			if first.GetState() != "kept" {
				notYet("the snapshot after the damage is {%v}, want it kept", first)
			}
			r.dropSnapshot(first.GetId())
		})
	}
	id := r.uncheckedSnapshot(true)
	within(r.background, func() {
		if health := call[v1.GetClusterHealthResponse](r, &v1.GetClusterHealthRequest{}); health.GetBackup().GetVerifiedSnapshot() != id && !r.hasLaterSnapshot(id) {
			notYet("the status is {%v}, want snapshot %s verified", health, id)
		}
		r.checkBucket()
	})
	r.checkHealth()
}

// hasLaterSnapshot reports whether the schedule has taken a snapshot after the given one.
func (r *run) hasLaterSnapshot(id string) bool {
	all := r.listSnapshots()
	return all[len(all)-1].GetId() != id
}

// damageRecord flips a bit in a shard's only record. A repair must give up that record at most, and keep the
// shard's groups, queues and fence.
func (r *run) damageRecord() {
	s := r.pick(func(s *stream) bool { // A copy of the value would be damaged too.
		return isOpen(s) && !slices.ContainsFunc(r.list(""), func(f *stream) bool { return f.copies(s.name) && !f.feed.GetOmitValues() })
	})
	if s == nil {
		return
	}
	r.heal()
	r.confirm() // A pack of an earlier cluster would stay as it is.
	number, sh := r.pickShard(s)
	call[v1.TrimResponse](r, &v1.TrimRequest{Stream: s.name, Shard: number, Before: sh.tail()})
	s.trim(number, sh.tail())
	w := r.newWrite(number, viaConnect, 1)
	w.token, w.archive, w.values[0] = sh.fence, true, w.values[0]+"-damaged"
	r.apply(s, w)
	r.say("trim the older records, flip a bit in %s, and repair the shard", w.values[0])
	own, _ := r.target.buckets()
	_, err := nodetest.FlipText(context.Background(), own, w.values[0])
	must(err)
	r.flipped = true
	shard := &v1.ShardName{Stream: s.name, Incarnation: s.incarnation, Shard: number}
	done := call[v1.RepairDamageResponse](r, &v1.RepairDamageRequest{Damage: &v1.Damage{Subject: &v1.Damage_Shard{Shard: shard}}, Apply: true})
	s.trim(number, done.GetShard().GetStartOffset())
	r.dropAllSnapshots() // They may need other records of the damaged block.
	within(r.background, r.checkBucket)
	r.checkHealth()
	r.checkStream(s)
}
