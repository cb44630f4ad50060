package sdk

import (
	"log"
	"testing"

	"github.com/varve-io/varve/infra/testkit/leak"
)

// No goroutine of the package outlives its owner (row C5's client side).
func TestMain(m *testing.M) {
	passed := false
	err := withExampleServer(func() { passed = m.Run() == 0 })
	if err == nil && passed {
		err = leak.Find()
	}
	if err != nil {
		log.Fatal(err)
	}
}
