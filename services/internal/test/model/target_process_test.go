package model

import (
	"context"
	"crypto/rand"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
	"github.com/varve-io/varve/tiering/witness"
)

// The credentials of every MinIO server. TestMain puts them into the environment.
const accessKey, secretKey = "model", "model-secret"

func playOnProcesses(t *testing.T, h history) *outcome {
	store, err := minio.Start(t.Context(), minio.Options{Dir: t.TempDir(), AccessKey: accessKey, SecretKey: secretKey})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Kill()
	c := conditionsFor(h.seed, true)
	s := &site{t: t, store: store, flags: append(c.flags, cluster.SmallLogFiles)}
	defer func() {
		for _, c := range s.clusters {
			c.Kill()
		}
	}()
	return play(h, c, func() target {
		must(store.MakeBucket(t.Context(), "model"))
		p := s.newCluster(3, s.newURL())
		p.start()
		return p
	})
}

// site is what the clusters of one history share.
type site struct {
	t        *testing.T
	store    *minio.Server
	flags    []string
	clusters []*cluster.Cluster
}

func (s *site) newURL() string { return s.store.URL("model", strings.ToLower(rand.Text())) }

func (s *site) newCluster(brokers int, url string) *processes {
	setting := cluster.Plain(cluster.Binary(s.t), s.t.TempDir(), brokers, s.flags...)
	setting.Objects, setting.Env = url, s.store.Env()
	setting.KafkaNamespace, setting.RealNetwork = "default", false
	p := &processes{site: s, c: cluster.ForTest(s.t, setting), url: url, second: s.newURL(), down: slices.Repeat([]bool{true}, brokers)}
	s.clusters = append(s.clusters, p.c)
	for i, b := range p.c.Brokers {
		address := b.Options.Address
		p.clients = append(p.clients, broker{nodetest.NewClient(p.dial, address, ""), cluster.Name(i), address, b.Kafka})
	}
	return p
}

type processes struct {
	*site
	c       *cluster.Cluster
	url     string
	second  string
	clients []broker
	down    []bool // A broker that exits by itself is not started again, so the history fails.
}

func (p *processes) brokers() []broker { return p.clients }
func (p *processes) destroy()          { must(p.c.Wipe()) }

func (p *processes) replaceDisk(i int)      { p.kill(i) }
func (*processes) delay(_, _ time.Duration) {}
func (*processes) rootToken() string        { return "" }

func (*processes) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, address)
}

func (p *processes) bucket() tiering.Source {
	source, err := witness.Open(p.url)
	must(err)
	return source
}

func (p *processes) buckets() (own, second bucket.Bucket) {
	open := func(url string) bucket.Bucket {
		b, err := s3.Open(p.t.Context(), url, s3.Options{})
		must(err)
		p.t.Cleanup(func() { _ = b.Close() })
		return b
	}
	return open(p.url), open(p.second)
}

func (p *processes) stop(i int) {
	p.down[i] = true
	must(p.c.Brokers[i].Stop())
}

func (p *processes) kill(i int) {
	p.down[i] = true
	p.c.Brokers[i].Kill()
}

// cutPower makes the broker see a reboot. Its disk is a real one, so it keeps unsynced writes.
func (p *processes) cutPower(i int, seed uint64) {
	p.kill(i)
	must(p.c.Brokers[i].Cut(disk.All, seed))
}

func (p *processes) blackout(seed uint64) {
	for i := range p.c.Brokers {
		p.cutPower(i, seed)
	}
}

func (p *processes) start() {
	for i, b := range p.c.Brokers {
		if p.down[i] {
			b.Start()
		}
	}
	clear(p.down)
	must(p.c.Serving(p.t.Context()))
}

func (p *processes) pause(i int) func() {
	p.c.Brokers[i].Pause()
	return p.c.Brokers[i].Resume
}

func (p *processes) cut(from, to int) func() {
	p.c.Network.Cut(from, to)
	return p.c.Network.Heal
}

func (p *processes) isolate(i int) func() {
	for other := range p.c.Brokers {
		if other != i {
			p.c.Network.Cut(i, other)
			p.c.Network.Cut(other, i)
		}
	}
	return p.c.Network.Heal
}

func (p *processes) bucketOutage() func() {
	p.store.Pause()
	return p.store.Resume
}

// catalogOutage separates all brokers, because they are the catalog's members.
func (p *processes) catalogOutage() func() {
	p.isolate(0)
	return p.isolate(1)
}

func (p *processes) restore(o restoration) target {
	url := p.url
	if o.fromCopy {
		url = p.second
	}
	flags := append(o.flags(), "--from="+url)
	if o.into {
		url = p.newURL()
		flags = append(flags, "--into="+url)
	}
	if !o.into && !o.stopped {
		flags = append(flags, "--yes") // The brokers were killed, or the bucket is a copy.
	}
	next := p.newCluster(o.brokers, url)
	if o.dryRun {
		_, _, err := next.c.Brokers[0].Restore(p.t.Context(), flags...)
		must(err)
		return nil
	}
	if _, err := next.c.Restore(p.t.Context(), flags...); err != nil {
		fail("the restore fails: %v", err)
	}
	clear(next.down)
	return next
}
