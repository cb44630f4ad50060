package model

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// consumeAcrossGrowth appends numbered records of some keys with one producer while their stream gains shards.
// A group must then get the records of each key in order.
func (r *run) consumeAcrossGrowth() {
	const keys = 12
	r.onScratch("consume it across added shards", nil, func(s *stream) {
		client := r.dialSDK("")
		defer func() { _ = client.Close() }()
		ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
		defer cancel()
		producer, rounds := client.Producer(s.name), 0
		appendRounds := func() {
			for range r.between(1, 3) {
				for key := range keys {
					must(producer.AppendAsync(ctx, sdk.Record{Key: fmt.Append(nil, key), Value: fmt.Append(nil, rounds)}, nil))
				}
				must(producer.Flush(ctx))
				time.Sleep(time.Millisecond)
				rounds++
			}
		}
		appendRounds()
		for range r.between(1, 3) {
			r.grow(s, len(s.shards)+oneOf(r, 1, 2), viaConnect)
			appendRounds()
		}
		must(producer.Close(ctx))
		if r.oneIn(3) {
			r.restartAll()
		}
		var members []*sdk.Group
		options := sdk.GroupOptions{ManualCommit: r.oneIn(2)}
		for range r.between(1, 3) {
			members = append(members, client.Group(s.name, "ordered", options))
		}
		r.say("read %s with %d members, manual commits: %t", s.name, len(members), options.ManualCommit)
		checkKeyOrder(members, keys, rounds)
	})
}

// consumeAfterTrim checks that a group passes trimmed records only if it may.
func (r *run) consumeAfterTrim() {
	r.onScratch("trim it ahead of a group", nil, func(s *stream) {
		for range 3 {
			r.write(s, 0, viaConnect, false)
		}
		r.commit(s, "behind", 0, 1, false)
		client := r.dialSDK("")
		defer func() { _ = client.Close() }()
		ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
		defer cancel()
		_, err := client.Trim(ctx, sdk.Shard{Stream: s.name}, 2)
		must(err)
		for _, skip := range []bool{false, true} {
			for x, err := range client.Group(s.name, "behind", sdk.GroupOptions{SkipTrimmed: skip}).Records(ctx) {
				if failed := errors.Is(err, sdk.ErrOffsetOutOfRange); failed == skip {
					fail("with SkipTrimmed %t, the group gets offset %d and the error %v", skip, x.Offset, err)
				}
				break
			}
		}
	})
}

// rarelyDisplaceWriters runs that operation less often than the lowest weight does, because it is slow.
func (r *run) rarelyDisplaceWriters() {
	if r.oneIn(3) {
		r.displaceWriters()
	}
}

// displaceWriters lets more HTTP producers append than a shard remembers in full. It must still judge the first ones.
func (r *run) displaceWriters() {
	const others = 2050
	r.onScratch("displace its HTTP producers", nil, func(s *stream) {
		post := func(producer string, epoch int, statuses ...int) {
			r.web(http.MethodPost, s.name, http.Header{
				"Content-Type": {"application/octet-stream"},
				"Producer-Id":  {producer}, "Producer-Epoch": {fmt.Sprint(epoch)}, "Producer-Seq": {"0"},
			}, "x", statuses...)
		}
		post("first", 1, http.StatusOK, http.StatusNoContent)
		for i := range others {
			post(fmt.Sprint("other-", i), 0, http.StatusOK, http.StatusNoContent)
		}
		oneOf(r, r.restartAll, r.drainBroker)()
		post("first", 1, http.StatusNoContent)
		post("first", 0, http.StatusForbidden)
		if tail := call[v1.CheckTailResponse](r, &v1.CheckTailRequest{Stream: s.name}).GetTail(); tail != others+1 {
			fail("%s has %d records, want one for each of its %d producers", s.name, tail, others+1)
		}
	})
}

// misplaceKey checks that table calls fail on a compacted topic with a record in the wrong shard.
func (r *run) misplaceKey() {
	if r.realTime || !r.quickJobs {
		return
	}
	r.heal()
	r.ensureNamespace("scratch")
	name, key := r.unique("scratch/s"), []byte("k")
	r.say("create the compacted topic %s, and append a key to the wrong shard", name)
	call[v1.CreateStreamResponse](r, &v1.CreateStreamRequest{Stream: name, Shards: 2, Settings: &v1.StreamSettings{Compact: new(true)}, RequestId: r.unique("id-")})
	expect[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: name, Key: key}, v1.Reason_REASON_KEY_NOT_FOUND)
	call[v1.AppendResponse](r, &v1.AppendRequest{Stream: name, Shard: new(1 - batch.ShardOf(key, 2)), Records: []*v1.Record{{Key: key, Value: key}}})
	expect[v1.GetKeyResponse](r, &v1.GetKeyRequest{Table: name, Key: key}, v1.Reason_REASON_INVALID_ARGUMENT)
	call[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: name, Whole: true})
}

func TestClientsLoseAndRepeatNothing(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.consumeAcrossGrowth()
		r.consumeAfterTrim()
		r.displaceWriters()
		r.misplaceKey()
	}))
}
