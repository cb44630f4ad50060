package server_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestBucketRequestsComeFromEveryBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.Nodes[0].SDK()
		c.Archive(c.LedBy(c.Nodes[1], "n/s"), "a")
		c.Settle()
		c.Nodes[2].Isolate()
		got, err := client.BucketRequests(t.Context())
		if err != nil || len(got) != 3 {
			t.Fatalf("requests = %v, %v, want 3 brokers", got, err)
		}
		if puts := uint64(c.Nodes[1].Faults.Count(fault.Put)); puts == 0 || got[1].GetBroker() != "b" || got[1].GetPuts() != puts {
			t.Errorf("requests of the leader = %v, want its %d PUTs", got[1], puts)
		}
		if got[0].GetUnknownReason() != "" || got[2].GetUnknownReason() == "" || got[2].GetPeriod() != nil {
			t.Errorf("requests = %v, want only those of the unreachable broker to be unknown", got)
		}
	})
}

func TestBucketIsMeasuredInParts(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for _, key := range []string{"top", "x/1", "x/y/22"} {
			if _, err := c.Bucket.Put(t.Context(), key, bucket.Bytes([]byte(key)), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		measure := func() (out []string) {
			folders, err := n.SDK().MeasureBucket(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range folders {
				out = append(out, fmt.Sprintf("%q %d %d", f.GetName(), f.GetObjects(), f.GetBytes()))
			}
			return out
		}
		whole := measure()
		if !slices.Contains(whole, `"" 1 3`) || !slices.Contains(whole, `"x/" 2 9`) {
			t.Errorf("folders = %q, want 1 object outside of any folder and 2 in x/", whole)
		}

		// A listing that is this slow ends each call after one object.
		n.Faults.Inject(fault.Fault{Op: fault.List, Times: -1, Delay: 6 * time.Second})
		before := n.Faults.Count(fault.List)
		if parts := measure(); !slices.Equal(parts, whole) || n.Faults.Count(fault.List)-before < 4 {
			t.Errorf("folders after %d listings = %q, want %q after one listing for each object", n.Faults.Count(fault.List)-before, parts, whole)
		}

		usage := n.Client.Usage
		_, err := usage.MeasureBucket(t.Context(), &varvev1.MeasureBucketRequest{PageToken: "../x"})
		if e, ok := errors.AsType[*connect.Error](err); !ok || e.Code() != connect.CodeInvalidArgument {
			t.Errorf("measuring from a malformed token: %v, want invalid_argument", err)
		}
	})
}
