package broker_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/wal/vfs"
)

// The same life on what a server uses: etcd, files and a directory as the bucket.
//
// Rows: N1, C2, C3
func TestOnRealDisks(t *testing.T) {
	home := t.TempDir()
	objects, err := dir.OpenPath(t.Context(), filepath.Join(home, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = objects.Close() })
	embeddedCatalog := func(_ *nodetest.Node, o *node.Options) { o.KV = nil }
	o := nodetest.Options{Bucket: objects, Flags: []string{"--wal-budget=64MiB", "--wal-file-size=1MiB"}}
	n := nodetest.StartNode(t, o.With(nodetest.OnDisk(vfs.OS()), embeddedCatalog))
	old := n.Create("logs/app")
	n.Archive(old, "old")
	n.Delete(old)
	id := n.Create("logs/app")
	p := producer(3)
	var first []byte
	var all []string
	for i := range 20 {
		b := p.next(fmt.Sprint(i))
		if i == 0 {
			first = b
		}
		mustSend(t, n, id, b)
		all = append(all, fmt.Sprint(i))
	}
	n.Archive(id, "archived")
	all = append(all, "archived")
	for _, clean := range []bool{false, true, true} {
		if clean {
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
		} else {
			n.Kill()
		}
		n.Start()
		want(t, n.Read(id, 0), all...)
		if r := mustSend(t, n, id, first); !r.Duplicate || r.First != 0 {
			t.Fatalf("retry: %+v", r)
		}
		if r := n.Append(id, "more"); r.First != meta.Offset(len(all)) {
			t.Fatalf("append: %+v, want offset %d", r, len(all))
		}
		all = append(all, "more")
	}
	n.Cluster().Eventually("the purge of the old one", func() bool {
		return len(n.Cluster().Keys("streams/"+old.Stream.Escaped()+"/"+meta.Hex(old.Incarnation))) == 0
	})

}
