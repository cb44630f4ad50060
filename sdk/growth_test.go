package sdk

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/loopback"
)

// The same incarnation has fewer shards at a broker that has not heard of a growth, and after a
// restore to an earlier snapshot. Only the restore changes the generation of the lineage.
func TestAProducerGivesUpShardsOnlyAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := within(t), fakeOn(t, &loopback.Network{})
		s := f.make("ns/s", 4)
		p := dial(t, f, Options{}).Producer("ns/s", ProducerOptions{Shard: new(uint32), IdleTimeout: time.Second})
		for _, step := range []struct {
			what   string
			change func()
			want   error
			shards uint32
		}{
			{"the start", func() {}, nil, 4},
			{"an outdated count", func() { s.shards = s.shards[:2] }, nil, 4},
			{"a restore", func() { s.shards[0].lineage = 1 << 32 }, ErrRewound, 2},
			{"the failure", func() {}, nil, 2},
		} {
			time.Sleep(10 * time.Second) // The session ends.
			f.set(step.change)
			if _, err := p.Append(ctx, Record{}); !errors.Is(err, step.want) || err != nil && AppliedOf(err) != AppliedNo {
				t.Fatalf("append after %s: error = %v, want %v and no doubt", step.what, err, step.want)
			}
			if shards, err := p.Shards(ctx); err != nil || shards != step.shards {
				t.Fatalf("shards after %s = %d, %v, want %d", step.what, shards, err, step.shards)
			}
		}
	})
}
