package server_test

import (
	"context"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

type versioning struct {
	keeps bool
	err   error
}

func (v versioning) KeepsOldVersions(context.Context) (bool, error) { return v.keeps, v.err }

func TestPurgeReportsOldVersions(t *testing.T) {
	for name, row := range map[string]struct {
		bucket      bucket.Versioned
		whole, want bool
	}{
		"versioned":     {versioning{keeps: true}, true, true},
		"plain delete":  {versioning{keeps: true}, false, false},
		"unversioned":   {versioning{}, true, false},
		"no permission": {versioning{err: bucket.ErrDenied}, true, false},
		"directory":     {nil, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			tune := func(_ *nodetest.Node, o *node.Options) {
				o.TuneAPI = func(o *node.APIOptions) { o.Versioned = row.bucket }
			}
			options := nodetest.Options{Tune: tune}
			nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
				c.Create("logs/app", 1)
				r, err := c.Any().Client.Catalog.DeleteStream(t.Context(), &varvev1.DeleteStreamRequest{Stream: "logs/app", Whole: row.whole})
				if err != nil || r.GetOldVersionsKept() != row.want {
					t.Errorf("old_versions_kept = %t, %v, want %t", r.GetOldVersionsKept(), err, row.want)
				}
			})
		})
	}
}
