package broker_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/wal/vfs"
)

// Rows: U3. All that a broker of the first level left (its log, checkpoints and identity,
// the catalog, the bucket) is taken over as it would have done itself.
func TestU3_ABrokersWholeStateIsReadOn(t *testing.T) {
	kept := golden.Once(t, 1, "broker.tar.gz", func() []byte { return firstLevel(t) })
	root := t.TempDir()
	unpack(t, root, kept)
	c := nodetest.Start(t, world(t, root))
	n := c.Nodes[0]
	app, tail := shardOf(t, n, "logs/app"), shardOf(t, n, "logs/tail")

	want(t, n.Read(app, 0), "archived 1", "archived 2", "after the mark", "of a producer")
	want(t, n.Read(tail, 1), "second")
	p := producer(7)
	again, err := send(n, app, p.next("of a producer"))
	if err != nil || again.First != 3 || again.Next != 4 {
		t.Errorf("a repeated batch: %+v, %v", again, err)
	}
	mustSend(t, n, app, p.next("the next"))
	_, err = n.Send(c.Context(), tail, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "without the token")})
	isErr(t, err, meta.ErrFenced)
	n.Archive(app, "archived 3")
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	n.Start()
	want(t, n.Read(app, 0), "archived 1", "archived 2", "after the mark", "of a producer", "the next", "archived 3")
}

// firstLevel is a broker's state after a clean stop, with something of everything.
func firstLevel(t *testing.T) []byte {
	root := t.TempDir()
	c := nodetest.Start(t, world(t, root).WithFlags("--wal-file-size=256KiB"))
	n := c.Nodes[0]
	app, tail := n.Create("logs/app"), n.Create("logs/tail")
	n.Archive(app, "archived 1", "archived 2")
	n.Append(app, "after the mark")
	mustSend(t, n, app, producer(7).next("of a producer"))
	n.Append(tail, "first", "second")
	if _, err := n.Broker.Trim(c.Context(), tail, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Broker.Fence(c.Context(), tail, "token", true); err != nil {
		t.Fatal(err)
	}
	n.Delete(n.Create("logs/gone"))
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	rows, err := c.KV.Range(t.Context(), kvstore.RangeRequest{Limit: 1000})
	if err != nil || rows.More {
		t.Fatal(rows.More, err)
	}
	for _, kv := range rows.Items {
		path := filepath.Join(root, "catalog", filepath.FromSlash(kv.Key)+".row")
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, kv.Value, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	if err := w.AddFS(os.DirFS(root)); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func unpack(t *testing.T, root string, kept []byte) {
	z, err := gzip.NewReader(bytes.NewReader(kept))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(root, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			continue
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// world is what lies in a directory: data, runtime files, bucket, and the catalog's rows.
func world(t *testing.T, root string) nodetest.Options {
	for _, name := range []string{"data", "run", "objects"} {
		if err := os.MkdirAll(filepath.Join(root, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	b, err := dir.OpenPath(t.Context(), filepath.Join(root, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	kv, at := memkv.New(memkv.Options{}), filepath.Join(root, "catalog")
	err = filepath.WalkDir(at, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		row, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		key, _ := filepath.Rel(at, path)
		_, err = kv.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: filepath.ToSlash(key[:len(key)-len(".row")]), Value: row}}})
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return nodetest.Options{
		KV:     kv,
		Bucket: b,
		Flags:  []string{"--data=" + filepath.Join(root, "data"), "--runtime-dir=" + filepath.Join(root, "run"), "--wal-budget=64MiB"},
		Tune:   nodetest.OnDisk(vfs.OS()),
	}
}

func shardOf(t *testing.T, n *nodetest.Node, name string) meta.ShardID {
	s, err := meta.ParseStreamName(name)
	if err != nil {
		t.Fatal(err)
	}
	row, err := n.Catalog.Stream(n.Cluster().Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return row.Shard(0)
}
