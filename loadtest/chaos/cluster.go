package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/store/versity"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
)

// Cluster is brokers and the object store behind them.
type Cluster struct {
	incremental bool // The Kafka clients include Java and librdkafka.
	*cluster.Cluster
	store   *store.Server
	front   *front.Front // between the brokers and the store
	objects string       // the URL of the bucket, past the proxy
	small   *smallStreams
	dir     string // of the logs
	layout  layout

	options
	*equipment // It is a pointer, so that a Cluster stays comparable.
}

// equipment is what a layout adds to the brokers.
type equipment struct {
	setting cluster.Setting // what the brokers were laid out with
	fronts  []*front.Front  // one for each broker, in the layout ownCluster
	mounts  []string        // one for each broker, in the layout smallDisks
}

// options are the flags that shape the scenarios.
type options struct {
	smallCount  int    // of small streams
	victim      string // the role of the broker that suffers a partial fault
	overloadFor time.Duration
}

const bucket, prefix = "varve", "chaos"

// sharedBelow is so low that the busy streams get their own segments, and change to packs and back
// when a fault slows them down.
const sharedBelow = "VARVE_SHARED_BELOW=16KiB"

// NewCluster brings everything up, with few small streams.
func NewCluster(ctx context.Context, s cluster.Setting) (*Cluster, error) {
	return newCluster(ctx, s, sharedCluster, options{smallCount: 32})
}

// newCluster brings everything up, and creates the given number of small streams.
func newCluster(ctx context.Context, s cluster.Setting, l layout, o options) (*Cluster, error) {
	objects, err := l.startStore(ctx, filepath.Join(s.Dir, "objects"))
	if err != nil {
		return nil, err
	}
	c := &Cluster{store: objects, layout: l, options: o, equipment: new(equipment)}
	if err := c.start(ctx, s); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// startStore starts the layout's object store, with an empty bucket.
func (l layout) startStore(ctx context.Context, dir string) (*store.Server, error) {
	program := minio.Program()
	if l == lostOnVersity {
		program = versity.Program()
	}
	s, err := store.Start(ctx, program, store.Options{Dir: dir})
	if err != nil {
		return nil, err
	}
	if err := s.MakeBucket(ctx, bucket); err != nil {
		s.Kill()
		return nil, err
	}
	return s, nil
}

func (c *Cluster) start(ctx context.Context, s cluster.Setting) (err error) {
	if err := c.layOut(ctx, s); err != nil {
		return err
	}
	if err := c.Start(ctx); err != nil {
		return err
	}
	if c.layout.isLost() {
		return nil // A disaster has its own small streams, which it can set back to a snapshot.
	}
	c.small, err = newSmallStreams(ctx, c.Servers, c.smallCount)
	return err
}

// layOut creates the brokers and their proxy before the store, and starts no broker. Close the cluster also after an error.
func (c *Cluster) layOut(ctx context.Context, s cluster.Setting) (err error) {
	c.dir = s.Dir
	c.objects = c.store.URL(bucket, prefix)
	s.KafkaNamespace = namespace
	s.Env = append(c.store.Env(), sharedBelow)
	switch c.layout {
	case lostOnMinIO, lostOnVersity:
		s.Brokers, s.Fsync = 3, "commit"
		s.Flags = []string{"--shared-below", fmt.Sprint(largeRecord)}
	case smallDisks:
		s.RealDisks = true
	case fiveBrokers:
		s.Brokers, s.Members = 5, fiveMembers
	case plainCluster:
		s.Defaults, s.RealDisks, s.RealNetwork = true, true, true
		// Expired records must leave the bucket during the run.
		s.Flags = []string{"--sweep-interval", "2s", "--sweep-grace", "5s"}
		s.Env = c.store.Env()
	}
	if c.front, err = front.New(c.store.Endpoint(), bucket, prefix); err != nil {
		return err
	}
	if s.Objects, err = c.front.Before(c.objects); err != nil {
		return err
	}
	c.setting = s
	if c.Cluster, err = cluster.New(ctx, s); err != nil {
		return err
	}
	return c.equip(ctx, c.layout)
}

// Close ends everything. The directory stays.
func (c *Cluster) Close() error {
	defer c.store.Kill()
	return c.closeBrokers()
}

// closeBrokers ends everything but the object store, which other clusters may share.
func (c *Cluster) closeBrokers() (err error) {
	if c.small != nil {
		err = c.small.client.Close()
	}
	if c.Cluster != nil {
		err = errors.Join(err, c.Cluster.Close())
	}
	if c.front != nil {
		err = errors.Join(err, c.front.Close())
	}
	for _, f := range c.fronts {
		err = errors.Join(err, f.Close())
	}
	for _, dir := range c.mounts {
		err = errors.Join(err, exec.Command("umount", dir).Run())
	}
	return err
}
