package catalog

import (
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta/kvstore"
)

func TestGoldenNamespaceWithADefaultTTL(t *testing.T) {
	want := NamespaceRow{Name: "chats", Config: NamespaceConfig{DefaultTTL: time.Hour}, Created: 1e15}
	stored := golden.File(t, 4, "namespace-default-ttl.json", encodeNamespace(want))
	got, err := decodeNamespace(kvstore.KeyValue{Key: namespaceKey(want.Name), Value: stored})
	if err != nil {
		t.Fatal(err)
	}
	if got.Config.DefaultTTL != time.Hour {
		t.Errorf("default TTL = %v, want 1h", got.Config.DefaultTTL)
	}
}

func TestGoldenRowsOfAFold(t *testing.T) {
	ops := Folded{File: "name", Floor: 1e15}.above(Folded{})
	ops = append(ops, putRow(keyLastFold, FoldStart{Time: 2e15, Revision: 7}))
	text := ""
	for _, op := range ops {
		text += op.Key + " " + string(op.Value) + "\n"
	}
	golden.File(t, 4, "fold.txt", []byte(text))
}
