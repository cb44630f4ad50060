//go:build system

package secure

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/sdk"
)

const shards = 3

// load is one client that appends to every shard of a stream, follows it, and makes single calls.
// Any error that the client sees fails the test.
type load struct {
	t       *testing.T
	client  *sdk.Client
	stream  verify.Stream
	maxSize uint64

	read, calls atomic.Int64
	cancel      context.CancelFunc
	workers     sync.WaitGroup
	followed    *verify.Audit
}

func startLoad(t *testing.T, c *sdk.Client, name string) *load {
	return startSizedLoad(t, c, name, 40_000) // Some records span several TLS records.
}

func startSizedLoad(t *testing.T, c *sdk.Client, name string, maxSize uint64) *load {
	l := &load{t: t, maxSize: maxSize, client: c, stream: verify.Stream{Stream: driver.Stream{Name: name, Shards: shards}, Ledgers: make([]verify.Ledger, shards)}}
	_, err := c.CreateStream(t.Context(), name, sdk.CreateOptions{Shards: shards})
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	l.cancel, l.followed = cancel, l.stream.Audit("the follower")
	for i := range uint32(shards) {
		l.workers.Go(func() { l.produce(ctx, i) })
	}
	l.workers.Go(func() { l.follow(ctx) })
	l.workers.Go(func() { l.call(ctx) })
	t.Cleanup(l.workers.Wait)
	return l
}

func (l *load) produce(ctx context.Context, id uint32) {
	p, ledger := l.client.Producer(l.stream.Name), &l.stream.Ledgers[id]
	for n := uint64(0); cluster.Sleep(ctx, 10*time.Millisecond) == nil; n++ {
		value := make([]byte, verify.StampSize+n*997%l.maxSize)
		verify.Stamp{Producer: id, Sequence: n}.Seal(value)
		ledger.Sending(1)
		at, err := p.Append(l.t.Context(), sdk.Record{Key: fmt.Append(nil, n), Value: value})
		if err != nil {
			l.t.Errorf("append to %s: %v", l.stream.Name, err)
			return
		}
		if at.Unknown {
			at.Offset = driver.NoOffset
		}
		ledger.Settle([]driver.Answer{{Outcome: driver.Acked, At: driver.Position{Shard: at.Shard, Offset: at.Offset}}})
	}
}

func (l *load) follow(ctx context.Context) {
	for r, err := range l.client.Read(ctx, l.stream.Name, sdk.FromStart(), sdk.Follow()) {
		if err != nil {
			if ctx.Err() == nil {
				l.t.Errorf("follow %s: %v", l.stream.Name, err)
			}
			return
		}
		l.followed.See(driver.Position{Shard: r.Shard, Offset: r.Offset}, r.Value)
		l.read.Add(1)
	}
}

// call makes requests that brokers forward to a leader, and requests that need the catalog.
func (l *load) call(ctx context.Context) {
	for n := uint32(0); cluster.Sleep(ctx, 50*time.Millisecond) == nil; n++ {
		_, err := l.client.CheckTail(ctx, sdk.Shard{Stream: l.stream.Name, Number: n % shards})
		if err == nil {
			_, err = l.client.GetStream(ctx, l.stream.Name)
		}
		if err != nil && ctx.Err() == nil {
			l.t.Errorf("call for %s: %v", l.stream.Name, err)
			return
		}
		l.calls.Add(1)
	}
}

// stop ends the load and its client.
func (l *load) stop() {
	l.cancel()
	l.workers.Wait()
	check(l.t, l.client.Close())
}

// verify reads the stream of a stopped load back and compares it with what was acknowledged.
func (l *load) verify(c *sdk.Client) {
	l.t.Helper()
	reads, err := cluster.ReadAll(l.t.Context(), c, l.stream.Name)
	check(l.t, err)
	final := l.stream.FinalAudit()
	for _, read := range reads {
		for _, r := range read.Records {
			final.See(driver.Position{Shard: read.Log.Shard, Offset: r.Offset}, []byte(r.Value))
		}
	}
	verdict := l.stream.Outcomes()
	verdict.Add(final.Close(l.stream.Mark()))
	verdict.Add(l.followed.Close(nil))
	if !verdict.OK() || verdict.Acked == 0 || verdict.Verified != verdict.Acked {
		l.t.Errorf("%s: %+v, want every acknowledged record verified", l.stream.Name, verdict)
	}
	l.t.Logf("%s: %d records verified, %d rounds of calls", l.stream.Name, verdict.Verified, l.calls.Load())
}
