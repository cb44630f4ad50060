package main

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/varve-io/varve/infra/front"
	"github.com/varve-io/varve/infra/minio"
	"github.com/varve-io/varve/loadtest/cluster"
)

// Cluster is brokers and the object store behind them.
type Cluster struct {
	*cluster.Cluster
	store   *minio.Server
	front   *front.Front // between the brokers and the store
	objects string       // the URL of the bucket, past the proxy
}

// NewCluster brings everything up.
func NewCluster(ctx context.Context, s cluster.Setting) (*Cluster, error) {
	const bucket, prefix = "varve", "chaos"
	store, err := minio.Start(ctx, minio.Options{Dir: filepath.Join(s.Dir, "minio")})
	if err != nil {
		return nil, err
	}
	c := &Cluster{store: store, objects: store.URL(bucket, prefix)}
	s.Env = store.Env()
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
		err = c.Start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close ends everything. The directory stays.
func (c *Cluster) Close() (err error) {
	if c.Cluster != nil {
		err = c.Cluster.Close()
	}
	if c.front != nil {
		err = errors.Join(err, c.front.Close())
	}
	c.store.Kill()
	return err
}
