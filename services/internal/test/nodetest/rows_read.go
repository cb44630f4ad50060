package nodetest

import (
	"context"
	"strings"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// rowMeter counts the rows that were read from each folder of the catalog.
type rowMeter struct {
	mu       sync.Mutex
	byFolder map[string]int
}

func (m *rowMeter) add(key string, rows int) {
	folder, _, _ := strings.Cut(key, "/")
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byFolder == nil {
		m.byFolder = map[string]int{}
	}
	m.byFolder[folder] += rows
}

// RowsRead returns how many rows were read from some folders, such as "streams". The lookup of an absent row counts too,
// but rows in pages do not.
func (kv *KV) RowsRead(folders ...string) (rows int) {
	kv.reads.mu.Lock()
	defer kv.reads.mu.Unlock()
	for _, folder := range folders {
		rows += kv.reads.byFolder[folder]
	}
	return rows
}

// Get implements kvstore.KV.
func (kv *KV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	kv.reads.add(key, 1)
	return kv.Store.Get(ctx, key)
}

// Range implements kvstore.KV.
func (kv *KV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	page, err := kv.Store.Range(ctx, r)
	kv.reads.add(r.Prefix, len(page.Items))
	return page, err
}
