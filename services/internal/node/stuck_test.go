package node

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
)

type failedStore struct{ CatalogStore }

func (failedStore) Err() error { return syscall.ENOSPC }

func (failedStore) Failed() <-chan struct{} {
	failed := make(chan struct{})
	close(failed)
	return failed
}

func TestServerThatWaitsForAFailedCatalogIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := unlessStuck("data", func(opened func(CatalogStore)) error {
			opened(failedStore{})
			<-t.Context().Done()
			return nil
		})
		if !errors.Is(err, meta.ErrPoisoned) || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("error = %v, want the failure of the catalog", err)
		}
	})
}
