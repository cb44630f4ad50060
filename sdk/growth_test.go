package sdk

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/sdk/link"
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
			{"another restore of the same generation", func() {
				s.shards = s.shards[:1]
				d := &p.client.directory
				d.learn(d.seeds[0], http.Header{link.ClusterHeader: {"sibling.1"}})
			}, ErrRewound, 1},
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

// A producer may never open a session of a remaining shard, which would tell it the new number.
func TestAProducerLeavesAShardThatTheStreamHasLost(t *testing.T) {
	for what, shrink := range map[string]func(*fake, *fakeStream){
		"restored":  func(f *fake, s *fakeStream) { f.set(func() { s.shards = s.shards[:1] }) },
		"recreated": func(f *fake, s *fakeStream) { f.make(s.name, 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, f := within(t), fakeOn(t, &loopback.Network{})
			s := f.make("ns/s", 4)
			p := dial(t, f, Options{}).Producer("ns/s", ProducerOptions{IdleTimeout: time.Second})
			r := Record{Key: []byte("k")}
			for shardOf(&r, 4) == 0 {
				r.Key = append(r.Key, 'k')
			}
			if _, err := p.Append(ctx, r); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second) // The session ends.
			shrink(f, s)
			if what == "restored" { // After a silence the producer counts the shards again, but expects no fewer in one incarnation.
				if _, err := p.Append(ctx, r); !errors.Is(err, ErrInvalid) || AppliedOf(err) != AppliedNo {
					t.Fatalf("first append to the %s stream: error = %v, want ErrInvalid and no doubt", what, err)
				}
			}
			if at, err := p.Append(ctx, r); err != nil || at.Shard != 0 {
				t.Errorf("append to the %s stream = shard %d, error %v, want shard 0", what, at.Shard, err)
			}
		})
	}
}
