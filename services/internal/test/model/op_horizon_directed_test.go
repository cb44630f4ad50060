package model

import "testing"

func TestPlainRestoresSkipNoWork(t *testing.T) {
	for seed := uint64(1); seed <= 2; seed++ {
		h := generate(seed, 0)
		for i, do := range []func(*run){
			(*run).createStream, (*run).createStream, (*run).createStream, (*run).createStream, (*run).appendJobs,
			(*run).restoreBehindConsumers, (*run).restoreAfterCleanStop, (*run).restoreBehindConsumers, (*run).restoreWithoutSnapshot,
		} {
			h.steps = append(h.steps, step{do, seed*100 + uint64(i)})
		}
		mustPass(t, h)
	}
}
