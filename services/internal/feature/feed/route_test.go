package feed

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// answeringFeed is a broker in a cluster whose feed answers every message.
type answeringFeed struct {
	Broker
	Cluster
	end End
}

func (answeringFeed) Go(task func()) { go task() }

func (a answeringFeed) Send(context.Context, Message) (Reply, error) { return Reply{End: a.end}, nil }

// A source that waits for its checkpoint is never parked, but must still learn of a new lineage.
func TestRouteRecoversWithoutAParkedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := answeringFeed{end: End{Lineage: 2, Tail: 5}}
		r := &New(t.Context(), host, host, nil, nil, nil, slog.Default()).newFeed(catalog.StreamRow{Shards: 1}).routes[0]
		r.mu.Lock()
		r.sources = map[meta.ShardID]*source{{}: {state: waiting}}
		r.heard(End{}, errChanged)
		r.mu.Unlock()
		time.Sleep(2 * maxPause)
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.err != nil || r.end != host.end {
			t.Errorf("the route has the end %+v and the error %v, want %+v and none", r.end, r.err, host.end)
		}
	})
}
