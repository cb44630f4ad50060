//go:build !race

package transaction

import "testing"

// The simulator has one goroutine, so the race detector would only slow this down.
func TestTheSimulatorNoticesEachMutation(t *testing.T) {
	for name, m := range map[string]mutation{
		"X1 answer before durable": answerBeforeDurable, "X1 finish early": finishEarly, "X1 begin before finished": beginBeforeFinished,
		"X2 keep the epoch": keepEpoch, "X2 begin again": beginAgain, "X2 end any transaction": endAnyTransaction,
		"X3 take any batch": takeAnyBatch, "X4 never resolve": neverResolve, "X4 commit unknown": commitUnknown,
		"X7 ignore lost records": ignoreLostRecords, "X9 read to the tail": readToTail,
		"X14 decide before archive": decideBeforeArchive, "X14 end before archive": endBeforeArchive, "X14 forget before archive": forgetBeforeArchive,
		"X15 trust an earlier lineage": trustEarlierLineage,
	} {
		var err error
		for seed := 0; seed < 600 && err == nil; seed++ {
			_, err = simulate(seed, m)
		}
		if err == nil {
			t.Errorf("mutation %q goes unnoticed", name)
		}
	}
}
