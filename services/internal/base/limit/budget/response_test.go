package budget_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

func TestOnlyAStalledClientIsCutOffForAnotherResponse(t *testing.T) {
	for _, stalled := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			controller := memory.NewController(memory.NewTable(memory.Options{Limit: memory.MinLimit}))
			all, account := budget.NewResponses(controller), controller.Account(memory.Responses)
			_, first := all.Begin(t.Context())
			first.Sending(account.Max(), first.Release)
			for step := time.Duration(0); !stalled && step < 5*time.Second; step += 300 * time.Millisecond {
				defer time.AfterFunc(step, first.Advance).Stop()
			}
			ctx, second := all.Begin(t.Context())
			reserved, err := budget.Reserve(ctx, budget.Local, 1<<20)
			if stalled && err != nil {
				t.Errorf("beside a stalled client: %v, want its memory", err)
			}
			if !stalled && !errors.Is(err, budget.ErrNoMemory) {
				t.Errorf("beside a client that advances: %v, want ErrNoMemory", err)
			}
			reserved.Keep(100 << 10)
			first.Release()
			second.Release()
			if got := account.Used(); got != 0 {
				t.Errorf("the account holds %d bytes after all responses have ended, want 0", got)
			}
		})
	}
}

func TestAResponseOfManyPartsFinishesAloneAndIsBoundedAmongOthers(t *testing.T) {
	for _, alone := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			controller := memory.NewController(memory.NewTable(memory.Options{Limit: memory.MinLimit}))
			all, account := budget.NewResponses(controller), controller.Account(memory.Responses)
			account.Add(account.Max()) // All parts have to wait at first.
			ctx, response := all.Begin(t.Context())
			defer response.Release()
			var parts errgroup.Group
			for range 128 {
				parts.Go(func() error {
					reserved, err := budget.Reserve(ctx, budget.Local, 1<<20)
					reserved.Keep(1 << 20)
					return err
				})
			}
			synctest.Wait()
			if alone {
				account.Add(-account.Max())
			} else {
				account.Add(-account.Max() / 2)
			}
			if err := parts.Wait(); (err == nil) != alone {
				t.Errorf("alone = %t: error = %v, want one only among other responses", alone, err)
			}
			if most := account.Max() * 3 / 2; !alone && account.Used() > most {
				t.Errorf("the account holds %d bytes, want at most %d", account.Used(), most)
			}
		})
	}
}
