package server_test

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// A start on a disk that is full, read-only or failing says so. Once the disk is corrected as
// the error advises, the server starts and has its record.
func TestStartAdviceForTheDisk(t *testing.T) {
	inLog := func(op vfstest.Op) bool { return filepath.Base(filepath.Dir(op.Path)) == "wal" }
	for name, test := range map[string]struct {
		rule   vfstest.Rule
		advice string
	}{
		"full":       {vfstest.Rule{Kind: vfstest.OpWrite, Count: -1, Err: syscall.ENOSPC}, "free some space"},
		"read-only":  {vfstest.Rule{Kind: vfstest.OpCreate, Count: -1, Err: syscall.EROFS}, "mount the volume read-write"},
		"sync fails": {vfstest.Rule{Kind: vfstest.OpSync, Count: -1, Match: inLog}, "repair the disk"},
	} {
		t.Run(name, func(t *testing.T) {
			var disk *vfstest.Fault
			var rules []vfstest.Rule // They apply from the next start on.
			o := nodetest.Options{Tune: func(_ *nodetest.Node, o *node.Options) {
				disk = vfstest.NewFault(o.FS)
				for _, rule := range rules {
					disk.Fail(rule)
				}
				o.FS = disk
			}}
			nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
				n, id := c.Any(), c.Create("a/b", 1)[0]
				c.Append(id, "x")
				// The first run ends without a clean stop, so the next start has to rewrite the end of the log.
				disk.Fail(vfstest.Rule{Kind: vfstest.OpSync, Count: -1})
				if n.Stop() == nil {
					t.Fatal("the first run stopped cleanly although every sync failed")
				}

				rules = []vfstest.Rule{test.rule}
				err := n.TryStart()
				if err == nil || !strings.Contains(err.Error(), test.advice) || strings.Contains(err.Error(), "corrupt") {
					t.Fatalf("error = %v, want the advice %q and no word of corruption", err, test.advice)
				}

				rules = nil
				n.Start()
				got := c.Read(id, 0)
				if err := n.Stop(); err != nil || !slices.Equal(got, []string{"x"}) {
					t.Errorf("on the corrected disk: records = %q, error = %v; want x and no error", got, err)
				}
			})
		})
	}
}
