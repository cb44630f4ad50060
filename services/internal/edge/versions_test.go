package edge_test

import (
	"context"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/tiering/bucket"
)

type versioning struct {
	keeps bool
	err   error
}

func (v versioning) KeepsOldVersions(context.Context) (bool, error) { return v.keeps, v.err }

func TestPurgeReportsOldVersions(t *testing.T) {
	for name, c := range map[string]struct {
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
			bubble(t, settings{api: api.Options{Versioned: c.bucket}}, func(t *testing.T, w *world) {
				w.make("logs/app", 1)
				r, err := w.catalog.DeleteStream(t.Context(), &varvev1.DeleteStreamRequest{Stream: "logs/app", Whole: c.whole})
				if err != nil || r.GetOldVersionsKept() != c.want {
					t.Errorf("old_versions_kept = %t, %v, want %t", r.GetOldVersionsKept(), err, c.want)
				}
			})
		})
	}
}
