package bank

import (
	"fmt"
)

// outcome is what a teller was told of a transfer.
type outcome int

const (
	aborted outcome = iota
	committed
	unknown
)

// entry is the debit or the credit of a transfer.
type entry struct{ Transfer, Amount int }

// checkReads returns the first violation in what a reader has seen so far. Outcomes are by transfer.
func checkReads(outcomes []outcome, entries []entry) error {
	seen := map[entry]bool{}
	for _, e := range entries {
		switch {
		case e.Transfer < 0 || e.Transfer >= len(outcomes) || outcomes[e.Transfer] == aborted:
			return fmt.Errorf("aborted read: transfer %d did not commit", e.Transfer)
		case seen[e]:
			return fmt.Errorf("duplicate: transfer %d has the amount %d twice", e.Transfer, e.Amount)
		}
		seen[e] = true
	}
	return nil
}

// check is checkReads for a reader that has seen everything.
func check(outcomes []outcome, entries []entry) error {
	if err := checkReads(outcomes, entries); err != nil {
		return err
	}
	sums := map[int]int{}
	for _, e := range entries {
		sums[e.Transfer] += e.Amount
	}
	for transfer, o := range outcomes {
		switch sum, present := sums[transfer]; {
		case sum != 0:
			return fmt.Errorf("torn transaction: transfer %d changes the sum of all accounts by %d", transfer, sum)
		case !present && o == committed:
			return fmt.Errorf("lost write: transfer %d was committed", transfer)
		}
	}
	return nil
}
