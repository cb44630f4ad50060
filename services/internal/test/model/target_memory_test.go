package model

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	server "github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func playInMemory(t *testing.T, h history) (result *outcome) {
	synctest.Test(t, func(t *testing.T) {
		c := conditionsFor(h.seed, false)
		c.flags = append(c.flags, h.flags...)
		o := nodetest.Options{
			Brokers: c.brokers, Zones: true, Flags: c.flags, Latency: c.latency, Tokens: c.tokens,
			Tune: func(_ *nodetest.Node, o *node.Options) {
				o.TuneAPI = func(o *node.APIOptions) { o.ChunkRanges = c.chunkRanges }
				o.TuneBroker = func(o *server.Options) {
					o.FoldEvery = c.foldEvery
					o.Paging = c.paging
					o.Twins.FeedRules = h.twins
				}
			},
		}
		result = play(h, c, func() target { return newMemory(nodetest.Start(throwing{t}, o), o, new(pushLog)) })
	})
	return result
}

// throwing turns the fatal errors of a test cluster into failures of the history.
type throwing struct{ testing.TB }

func (throwing) Fatal(args ...any)                 { fail("%s", fmt.Sprint(args...)) }
func (throwing) Fatalf(format string, args ...any) { fail(format, args...) }

type memory struct {
	c        *nodetest.Cluster
	options  nodetest.Options
	second   bucket.Bucket
	receiver *receiver
}

func newMemory(c *nodetest.Cluster, o nodetest.Options, calls *pushLog) memory {
	m := memory{c, o, mem.New("second"), &receiver{pushLog: calls, started: map[*fate]bool{}, invited: map[string]bool{}}}
	c.Serve(receiverAddress, m.receiver)
	return m
}

func (m memory) buckets() (own, second bucket.Bucket) { return m.c.Bucket, m.second }

func (m memory) brokers() (all []broker) {
	for _, n := range m.c.Nodes {
		all = append(all, broker{n.Client, string(n.ID), n.Address, n.KafkaAddress})
	}
	return all
}

func (m memory) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return m.c.Dial(ctx, network, address)
}

func (m memory) bucket() tiering.Source { return brokertest.FsckSource{Bucket: m.c.Bucket} }
func (m memory) stop(i int)             { must(m.c.Nodes[i].Stop()) }
func (m memory) kill(i int)             { m.c.Nodes[i].Kill() }
func (m memory) pause(i int) func()     { return m.receiver.duringStall(m.c.Nodes[i].Pause()) }
func (m memory) bucketOutage() func()   { return m.c.BucketOutage() }
func (m memory) catalogOutage() func()  { return m.c.CatalogOutage() }
func (m memory) destroy()               { m.c.Kill() }

func (m memory) rootToken() string { return m.c.RootToken }

func (m memory) delay(network, sync time.Duration) { m.c.Delay(network, sync) }

func (m memory) blackout(seed uint64) {
	m.c.Kill()
	for i := range m.c.Nodes {
		m.cutPower(i, seed)
	}
}

func (m memory) replaceDisk(i int) {
	m.kill(i)
	m.c.Nodes[i].Disk = vfstest.NewMem(0)
}

func (m memory) cutPower(i int, seed uint64) {
	keep := []vfstest.Keep{vfstest.KeepNone, vfstest.KeepSectors, vfstest.KeepBytes}[seed%3]
	m.c.Nodes[i].PowerCut(vfstest.CrashOptions{Data: keep, Seed: seed})
}

func (m memory) cut(from, to int) func() { return m.c.Cut(m.c.Nodes[from], m.c.Nodes[to]) }

// isolate also cuts off the catalog, whose members are the other brokers in a real cluster.
func (m memory) isolate(i int) func() {
	brokers, catalog := m.c.Nodes[i].Isolate(), m.c.Nodes[i].CutCatalog()
	return func() {
		brokers()
		catalog()
	}
}

func (m memory) start() {
	for _, n := range m.c.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
}

// refuseCopies sets or removes a strict fence on the first shard of a feed, which no client can do.
func (m memory) refuseCopies(f *stream, refuse bool) {
	id, token := m.c.Shard(f.name, 0), ""
	if refuse {
		token = "stalled"
	}
	within(patience, func() {
		var err error
		for _, n := range m.c.Running() {
			if _, err = n.Broker.Fence(m.c.Context(), id, token, refuse); err == nil {
				return
			}
		}
		notYet("the fence of %s does not change: %v", f.name, err)
	})
}

// replicasAgree reports whether all running brokers have the same log of every shard that is awake.
func (m memory) replicasAgree() bool {
	ctx := m.c.Context()
	var ids []meta.ShardID
	for row, err := range m.c.Any().Catalog.Shards().EachServed(ctx) {
		must(err)
		ids = append(ids, row.ID)
	}
	var mu sync.Mutex
	var asking sync.WaitGroup // Each call also reads the bucket, and the shards would be archived meanwhile.
	ends, trusted := map[string]bool{}, true
	for _, id := range ids {
		for _, n := range m.c.Running() {
			asking.Go(func() {
				d, err := n.Broker.Describe(ctx, id)
				mu.Lock()
				defer mu.Unlock()
				trusted = trusted && err == nil && d.Held && !d.Copy.Stranger && slices.Contains(d.Row.Members, d.Self)
				ends[fmt.Sprintln(id, d.Copy.Lineage, d.Copy.LastEpoch, d.Copy.Last)] = true
			})
		}
	}
	asking.Wait()
	time.Sleep(10 * time.Millisecond) // The logs are written.
	return trusted && len(ends) == len(ids)
}

// losses returns what a dry run reports. If there are any, it must fail without --accept-loss.
func (m memory) losses(o restoration) []tiering.Loss {
	o.dryRun, o.acceptLoss = true, true
	_, result, err := m.tryRestore(o)
	must(err)
	losses := result.Losses
	if len(losses) > 0 {
		o.acceptLoss = false
		if _, _, err := m.tryRestore(o); err == nil {
			fail("a dry run without --accept-loss succeeds despite the losses %v", losses)
		}
	}
	return losses
}

// tryRestore returns a cluster that has not started.
func (m memory) tryRestore(o restoration) (memory, *restore.Result, error) {
	source := m.c.Bucket
	if o.fromCopy {
		source = m.second
	}
	options := m.options
	options.Brokers, options.Bucket = o.brokers, source
	if o.into {
		options.Bucket = mem.New(strings.TrimPrefix(m.c.Bucket.Location(), "mem:") + "-copy")
	}
	next := newMemory(nodetest.New(m.c.T, options), options, m.receiver.pushLog)
	var logs []restore.LogDir
	for _, i := range o.logs {
		logs = append(logs, m.c.Nodes[i].LogDir())
	}
	result, err := next.c.Restore(restore.Options{
		SourceBucket: source, Snapshot: o.snapshot, Include: strings.Fields(o.include),
		AcceptLoss: o.acceptLoss, DryRun: o.dryRun, Logs: logs,
	})
	return next, result, err
}

func (m memory) restore(o restoration) target {
	next, _, err := m.tryRestore(o)
	if err != nil {
		fail("the restore fails: %v", err)
	}
	if o.dryRun {
		return nil
	}
	next.start()
	return next
}
