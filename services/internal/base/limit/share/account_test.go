package share_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

func TestAShortageStopsGrowthButKeepsWhatExists(t *testing.T) {
	const limit = 1 << 30
	controller := memory.NewController(memory.NewTable(memory.Options{Limit: limit}))
	account := controller.Account(memory.TableKeys)
	pool := share.Pool{Limit: account.Max(), Account: account}
	pool.Add("a", limit/8-100)
	if !pool.Admits("a", 100) {
		t.Error("a namespace may not reach the maximum while memory is free")
	}
	controller.Step(limit)
	if pool.Admits("a", 100) {
		t.Error("a namespace may grow beyond the share although the heap is full")
	}
	pool.Add("a", limit/8)
	if pool.Overflows("a") {
		t.Error("state below twice the maximum overflows because the heap is full")
	}
}
