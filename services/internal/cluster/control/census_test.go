package control_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

// listedRows counts the rows of long listings, which are those of shards.
type listedRows struct {
	kvstore.KV
	atomic.Int64
	listings atomic.Int64 // Of any length.
}

func (l *listedRows) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	l.listings.Add(1)
	p, err := l.KV.Range(ctx, r)
	if len(p.Items) > 10 {
		l.Add(int64(len(p.Items)))
	}
	return p, err
}

// controlWithCensus runs a controller that has a census, and counts the rows that it reads besides.
func (n *node) controlWithCensus() *listedRows {
	w, rows := n.w, &listedRows{KV: n.w.kv}
	w.opt.Census = catalog.NewCensus(w.cat)
	w.tasks.Go(func() { _ = w.opt.Census.Run(w.t.Context()) })
	cat := w.open(rows, catalog.Twins{})
	rows.Store(0) // Opening the catalog has read the features.
	n.control(cat)
	return rows
}

func TestANewControllerReadsOnlyTheShardsOfALostBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shards = 200
		w, _ := withMover(t, control.Options{})
		nodes := w.startAll(brokers("x", "x", "y", "z"))
		w.serve(shards, 3)
		nodes[0].stop()
		time.Sleep(2 * lease)
		rows := nodes[1].controlWithCensus()
		time.Sleep(5 * time.Second) // The balancer begins later.
		if n := rows.Load(); n > shards {
			t.Errorf("the controller read %d rows, want at most %d", n, shards)
		}
		if n := len(led(w.rows(), nodes[0])); n > 0 {
			t.Errorf("the lost broker leads %d shards, want none", n)
		}
		time.Sleep(5 * time.Minute)
		wellPlaced(t, w.rows(), nodes[1:], 3, 3)
	})
}

func TestTheControllerStopsReadingWhenALostBrokerReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shards = 3000 // So many get their new leaders at a bounded rate.
		w := newWorld(t, control.Options{})
		nodes := w.startAll(brokers("x", "y", "z"))
		w.serve(shards, 3)
		nodes[0].stop()
		time.Sleep(2 * lease)
		rows := nodes[1].controlWithCensus()
		synctest.Wait()
		before := rows.Load()
		if before == 0 || before >= shards {
			t.Fatalf("the controller paused after %d rows, want a part of %d", before, shards)
		}
		w.start(nodes[0].row)
		time.Sleep(5 * time.Second)
		if n := rows.Load() - before; n > 0 {
			t.Errorf("the controller read %d rows after the return, want none", n)
		}
	})
}

// The brokers lead equally many shards, so only the census's view of each stream shows the imbalance.
func TestANewControllerReadsRowsOnlyIfAStreamIsUneven(t *testing.T) {
	for _, uneven := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := withMover(t, control.Options{RebalanceRate: 4, Load: func(context.Context, catalog.BrokerRow) (load.Report, error) {
				return load.Report{}, nil
			}})
			nodes := w.startAll(brokers("x", "y", "z"))
			w.serve(3*meta.MaxShards, 3)
			for i, row := range w.rows() {
				if to := nodes[i/meta.MaxShards].row; uneven {
					if _, err := w.cat.Shards().Grant(t.Context(), row, meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot, nil); err != nil {
						t.Fatal(err)
					}
				}
			}
			rows := nodes[0].controlWithCensus()
			time.Sleep(5 * time.Minute)
			if n := rows.Load(); n > 0 && !uneven {
				t.Errorf("the controller read %d rows of even streams, want none", n)
			}
			if n := len(led(w.rows()[:meta.MaxShards], nodes[0])); n != 21 && n != 22 {
				t.Errorf("a broker leads %d of a stream's 64 shards, want a third", n)
			}
			before := rows.listings.Load()
			time.Sleep(30 * time.Minute)
			if n := rows.listings.Load() - before; n > 0 {
				t.Errorf("the controller of an idle cluster made %d listings, want none", n)
			}
		})
	}
}
