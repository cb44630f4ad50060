package recovery_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestARestoreFromACopyAppliesLaterPurges(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		kept := c.Create("t/kept", 1)[0]
		c.Append(kept, "kept")
		c.Snapshot() // The cluster remembers a purge while it has an older snapshot.
		c.mustCopy(backup.CopyOptions{})
		c.Delete(c.small)
		_, err := c.Any().Client.Catalog.DeleteStream(c.Context(), &varvev1.DeleteStreamRequest{Stream: "t/big", Whole: true})
		c.Must(err)
		c.Settle()
		c.Kill()
		for _, test := range []struct {
			name       string
			options    restore.Options
			big, small bool
			notice     string
		}{
			{"with the bucket", restore.Options{SurvivingBucket: c.Bucket}, false, false, "are not restored: t/big, t/small"},
			{"with --include", restore.Options{SurvivingBucket: c.Bucket, Include: []string{"t"}}, false, true, "are not restored: t/big;"},
			{"with an empty bucket", restore.Options{SurvivingBucket: mem.New("empty")}, true, true, c.Bucket.Location() + " cannot be read"},
		} {
			test.options.SourceBucket = c.target
			next, result := c.Restored(mem.New("new"), test.options)
			if notices := strings.Join(result.Notices, "\n"); !strings.Contains(notices, test.notice) {
				t.Errorf("%s: the notices are %q, want %q", test.name, notices, test.notice)
			}
			for id, want := range map[meta.ShardID]bool{c.big: test.big, c.small: test.small, kept: true} {
				if _, err := next.Any().Catalog.Stream(c.Context(), id.Stream); errors.Is(err, meta.ErrNotFound) == want {
					t.Errorf("%s: looking up %s returns %v, want restored = %t", test.name, id.Stream, err, want)
				}
			}
			result.Close()
			next.Kill()
		}
	})
}

func TestARestoreOfANamespaceFromACopyLeavesOutAForgottenPurge(t *testing.T) {
	withCopy(t, func(t *testing.T, c copied) {
		kept := c.Create("t/kept", 1)[0]
		c.Append(kept, "kept")
		c.mustCopy(backup.CopyOptions{})
		c.Delete(c.small)
		_, err := c.Any().Client.Catalog.DeleteStream(c.Context(), &varvev1.DeleteStreamRequest{Stream: "t/big", Whole: true})
		c.Must(err)
		c.Within(2*time.Hour, "the purge is forgotten", func() bool {
			c.Advance(10 * time.Minute)
			c.Must(c.Any().Catalog.PurgedNames().Forget(c.Context()))
			through, err := c.Any().Catalog.PurgedNames().Through(c.Context(), c.big.Stream)
			return err == nil && through == 0
		})
		c.Must(journal.Checkpoint(c.Context(), c.Any().Catalog, c.Any().Store))
		c.Kill()
		options := restore.Options{SourceBucket: c.target, SurvivingBucket: c.Bucket, Include: []string{"t", "t/small"}}
		next, result := c.Restored(mem.New("new"), options)
		defer result.Close()
		next.Holds(kept, "kept")
		next.Holds(c.small, "first small")
		if _, err := next.Any().Catalog.Stream(next.Context(), c.big.Stream); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("looking up the purged stream returns %v, want it not found", err)
		}
	})
}

// A broker that cannot reach the bucket leaves an old heartbeat, and may still serve.
func TestARestoreAsksUnlessTheOwnerHasShutDown(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Archive(c.Create("t/a", 1)[0], "record")
		old := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
		_, err := c.Bucket.Put(c.Context(), owner.Folder+"62.alive", bucket.Bytes([]byte(old)), bucket.PutOptions{})
		c.Must(err)
		refused := errors.New("not confirmed")
		try := func() error {
			result, err := nodetest.New(t, nodetest.Options{Bucket: c.Bucket}).Restore(restore.Options{Confirm: func(string) error { return refused }})
			if err == nil {
				result.Close()
			}
			return err
		}
		if err := try(); !errors.Is(err, refused) {
			t.Fatalf("with an old heartbeat the restore returns %v, want a question", err)
		}
		c.Must(c.Nodes[0].Stop())
		if err := try(); err != nil {
			t.Errorf("after a clean stop the restore returns %v, want no question", err)
		}
	})
}
