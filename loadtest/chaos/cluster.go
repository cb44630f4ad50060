package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
)

// Cluster is brokers and the object store behind them.
type Cluster struct {
	incremental bool // The Kafka clients include Java and librdkafka.
	*cluster.Cluster
	store   *minio.Server
	front   *front.Front // between the brokers and the store
	objects string       // the URL of the bucket, past the proxy
	small   *smallStreams
	dir     string // of the logs

	options
	*equipment // It is a pointer, so that a Cluster stays comparable.
}

// equipment is what a layout adds to the brokers.
type equipment struct {
	fronts []*front.Front // one for each broker, in the layout ownCluster
	mounts []string       // one for each broker, in the layout smallDisks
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
	store, err := minio.Start(ctx, minio.Options{Dir: filepath.Join(s.Dir, "minio")})
	if err != nil {
		return nil, err
	}
	c := &Cluster{store: store, objects: store.URL(bucket, prefix), dir: s.Dir, options: o, equipment: new(equipment)}
	s.KafkaNamespace = namespace
	s.Env = append(store.Env(), sharedBelow)
	switch l {
	case smallDisks:
		s.RealDisks = true
	case fiveBrokers:
		s.Brokers, s.Members = 5, fiveMembers
	case plainCluster:
		s.Defaults, s.RealDisks, s.RealNetwork = true, true, true
		// Expired records must leave the bucket during the run.
		s.Flags = []string{"--sweep-interval", "2s", "--sweep-grace", "5s"}
		s.Env = store.Env()
	}
	if err = store.MakeBucket(ctx, bucket); err == nil {
		c.front, err = front.New(store.Endpoint(), bucket, prefix)
	}
	if err == nil {
		s.Objects, err = c.front.Before(c.objects)
	}
	if err == nil {
		c.Cluster, err = cluster.New(ctx, s)
	}
	if err == nil {
		err = c.equip(ctx, l)
	}
	if err == nil {
		err = c.Start(ctx)
	}
	if err == nil {
		c.small, err = newSmallStreams(ctx, c.Servers, o.smallCount)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close ends everything. The directory stays.
func (c *Cluster) Close() (err error) {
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
	c.store.Kill()
	return err
}
