package budget_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

func TestAShortageLowersTheLimitButAdmitsOneLargeRequest(t *testing.T) {
	const limit, large = 512 << 20, 16 << 20
	controller := memory.NewController(memory.NewTable(memory.Options{Limit: limit}))
	controller.Step(limit)
	pool := budget.Pool{Account: controller.Account(memory.Requests)}
	var first, second budget.Share
	if !pool.TryGrow(&first, large, pool.Account.Max()) {
		t.Fatal("the only request was refused")
	}
	if pool.TryGrow(&second, large, pool.Account.Max()) {
		t.Error("a second large request was admitted although the heap is full")
	}
	if got := pool.Account.Used(); got != large {
		t.Errorf("the account holds %d bytes, want %d", got, large)
	}
	pool.Release(&first)
	if !pool.TryGrow(&second, large, pool.Account.Max()) {
		t.Error("the second request was refused after the first had ended")
	}
}
