package node

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/etcdkv"
)

// stuckAfter is how long a server may take to stop after its catalog member has failed.
const stuckAfter = failureWait + 3*time.Second

// unlessStuck runs a server, which reports its catalog store once that is open. A member that fails in a
// commit keeps its locks, so the tasks that read the catalog never end, whatever their context says.
// The server is then abandoned, so that the process can exit.
func unlessStuck(data string, serve func(opened func(CatalogStore)) error) error {
	stores, done := make(chan CatalogStore, 1), make(chan error, 1)
	go func() { done <- serve(func(s CatalogStore) { stores <- s }) }()
	var store CatalogStore
	var failed <-chan struct{}
	var stuck <-chan time.Time
	for {
		select {
		case err := <-done:
			return err
		case store = <-stores:
			failed = store.Failed()
		case <-failed:
			failed = nil
			if !errors.Is(store.Err(), etcdkv.ErrRemoved) {
				stuck = time.After(stuckAfter)
			}
		case <-stuck:
			return catalogFailure(data, store.Err())
		}
	}
}

func catalogFailure(data string, why error) error {
	return meta.Errorf(meta.ErrPoisoned, "the catalog's storage in %s failed: %w", filepath.Join(data, "catalog"), why)
}
