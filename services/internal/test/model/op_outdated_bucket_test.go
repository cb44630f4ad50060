package model

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	bucketfault "github.com/varve-io/varve/tiering/bucket/fault"
)

// offerOlderBucket leaves all brokers stopped. Each of them must refuse a copy of the bucket from before the stop.
func (r *run) offerOlderBucket() {
	r.say("copy the bucket, stop all brokers, and try to start them with the copy")
	c := r.target.(memory).c
	older := nodetest.CloneBucket(c.T, c.Bucket)
	for _, n := range c.Running() {
		must(n.Stop())
	}
	for _, n := range c.Nodes {
		current := n.Faults
		n.Faults = bucketfault.New(older)
		err := n.TryStart()
		n.Faults = current
		if !errors.Is(err, outdated.ErrBucket) {
			fail("broker %s starts on an older copy of the bucket with the result %v, want a refusal", n.ID, err)
		}
	}
}

func TestAnOlderBucketIsRefused(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		r.write(r.createIn("default", false), 0, viaConnect, false)
		r.offerOlderBucket()
		r.target.start()
		r.checkAll()
	}))
}
