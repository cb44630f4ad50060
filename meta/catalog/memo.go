package catalog

import (
	"bytes"
	"sync/atomic"

	"github.com/varve-io/varve/meta/kvstore"
)

// memo remembers the last row of a kind that was decoded. T must not refer to memory that can change.
type memo[T any] struct{ last atomic.Pointer[decoded[T]] }

type decoded[T any] struct {
	kvstore.KeyValue
	row T
}

// memos are for the rows that every creation of a stream reads.
type memos struct {
	cluster   memo[Cluster]
	namespace memo[NamespaceRow]
}

func (m *memo[T]) decode(kv kvstore.KeyValue, decode func(kvstore.KeyValue) (T, error)) (T, error) {
	if d := m.last.Load(); d != nil && d.Mod == kv.Mod && d.Key == kv.Key && bytes.Equal(d.Value, kv.Value) {
		return d.row, nil
	}
	row, err := decode(kv)
	if err == nil {
		m.last.Store(&decoded[T]{kv, row})
	}
	return row, err
}
