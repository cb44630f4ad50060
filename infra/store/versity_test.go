//go:build minio && versity

package store_test

import (
	"testing"

	"github.com/varve-io/varve/infra/store/versity"
)

func TestVersity(t *testing.T) { testServer(t, versity.Program()) }
