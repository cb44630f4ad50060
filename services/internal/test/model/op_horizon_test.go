package model

import (
	"fmt"
	"sync"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// restoreAfterCleanStop stops all brokers while they have unarchived changes. The bucket alone must have all of those.
func (r *run) restoreAfterCleanStop() {
	s := r.pick(isUnfenced)
	if s == nil {
		return
	}
	r.uncheckedSnapshot(false) // Only a snapshot has the streams without records or settings.
	for range 5 {
		oneOf(r, r.appendRecords, r.appendJobs, r.work, r.commitPosition, r.commitPosition, r.writeKey, r.trimShard, r.fenceShard)()
	}
	r.restore(restoration{into: r.oneIn(3), stopped: true})
	r.checkAll()
}

// stopAll stops the brokers cleanly, one after the other or together.
func (r *run) stopAll() {
	m, inMemory := r.target.(memory)
	if !inMemory || r.oneIn(2) {
		r.say("stop the brokers one after the other")
		for i := range r.target.brokers() {
			r.target.stop(i)
		}
		return
	}
	r.say("stop the brokers together")
	nodes := m.c.Running()
	results := make([]error, len(nodes))
	var stopping sync.WaitGroup
	for i, n := range nodes {
		stopping.Go(func() { results[i] = n.Stop() })
	}
	stopping.Wait()
	for _, err := range results {
		must(err)
	}
}

// restoreBehindConsumers lets a group finish work whose output is in another stream, archives only its
// input, and restores the bucket aside. The group must not be ahead of the output that has come back.
func (r *run) restoreBehindConsumers() {
	r.heal()
	output := r.pick(isUnfenced)
	input := r.pick(func(s *stream) bool { return isUnfenced(s) && s != output })
	if input == nil || output == nil {
		return
	}
	group := fmt.Sprint("horizon-", r.serial.Add(1))
	if r.oneIn(2) {
		r.uncheckedSnapshot(false)
	}
	in, out := input.shards[0], output.shards[0]
	needs := map[uint64]uint64{} // The tail of the output that each position stands for.
	for range r.between(1, 4) {
		r.write(input, 0, viaConnect, false)
		r.write(output, 0, viaConnect, r.oneIn(4))
		r.say("commit %d for group %s in %s, after its output up to %d in %s", in.tail(), group, input.name, out.tail(), output.name)
		r.commit(input, group, 0, in.tail(), false)
		in.positions[group] = in.tail()
		needs[in.tail()] = out.tail()
		if r.oneIn(3) {
			r.write(input, 0, viaConnect, true)
		}
	}
	r.write(input, 0, viaConnect, true)
	r.say("restore into another bucket, and compare the group with its output")
	r.inCopy(restoration{}, func(copied *run) {
		if got := copied.ends(input, 0).GetTail(); got != in.tail() {
			fail("the restored %s ends at %d, want its archived end %d", input.name, got, in.tail())
		}
		position := uint64(max(0, copied.fetchOffset(input, group, 0, false).Offset))
		var restored uint64
		if end, reason := try[v1.CheckTailResponse](copied, &v1.CheckTailRequest{Stream: output.name}, v1.Reason_REASON_NOT_FOUND); reason == 0 {
			restored = end.GetTail()
		}
		for committed, needed := range needs {
			if position >= committed && restored < needed {
				fail("the restored group is at %d, which stands for the output up to %d, but that ends at %d", position, needed, restored)
			}
		}
	})
}
