package nodetest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// bucketLink is one process's connection to the bucket. A paused or dead process changes no object.
type bucketLink struct {
	bucket.Bucket
	node    *Node
	process *process
}

func (l *bucketLink) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if KindOf(key) == "" && !isProbe(key) && !strings.HasPrefix(key, owner.Folder) { // A restore needs none of the owner's notes.
		l.node.cluster.T.Errorf("object %s is of a new kind: add it to objectKinds, and to the table of damage in scrub_damage_test.go", key)
	}
	var info bucket.Info
	err := l.write(ctx, isProbe(key), func() (err error) {
		info, err = l.Bucket.Put(ctx, key, body, o)
		return err
	})
	return info, err
}

func (l *bucketLink) Delete(ctx context.Context, keys []string) error {
	return l.write(ctx, slices.ContainsFunc(keys, isProbe), func() error { return l.Bucket.Delete(ctx, keys) })
}

func isProbe(key string) bool {
	return strings.HasPrefix(key, tiering.ProbeKey) || strings.HasSuffix(key, tiering.FolderProbe)
}

func (l *bucketLink) write(ctx context.Context, probe bool, send func() error) error {
	l.node.cluster.preemption.maybe()
	if !l.node.paused.pass(ctx, l.process) {
		return bucket.ErrUnavailable
	}
	err := send()
	if err == nil && !probe {
		l.process.bucketWrites.Add(1)
	}
	return err
}

// Time implements [bucket.Clock], as an S3 bucket does.
func (*bucketLink) Time(context.Context) (time.Time, error) { return time.Now(), nil }

// Keys lists the bucket's objects under a prefix.
func (c *Cluster) Keys(prefix string) []string {
	c.T.Helper()
	var keys []string
	for info, err := range c.Bucket.List(context.Background(), prefix, "") {
		if err != nil {
			c.T.Fatalf("listing the bucket: %v", err)
		}
		keys = append(keys, info.Key)
	}
	return keys
}
