package feed

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
)

// With the answer 5, the sender of the first part would send the records from 5 on with a floor beyond their copies.
func TestAnswersHoldAtTheEndOfTheirMessage(t *testing.T) {
	parts := []Part{{FeedLineage: 1, Next: 5, Copies: 5}, {FeedLineage: 1, From: 5, Next: 8, Copies: 3}}
	if next, _ := newIndex(1, 0).judgeAll(parts, 0, new(Missed)); !slices.Equal(next, []meta.Offset{8, 8}) {
		t.Errorf("the source continues at %v, want 8 for both parts", next)
	}
}

func TestRepeatedPartsAreCountedOnce(t *testing.T) {
	trimmed, deleted := Part{FeedLineage: 1, Next: 5, Copies: 3, Removed: 2}, Part{Next: 9, Deleted: true}
	var missed Missed
	newIndex(1, 0).judgeAll([]Part{trimmed, trimmed, deleted, deleted, trimmed}, 0, &missed)
	if missed.Removed != 2 || missed.Deleted != 4 {
		t.Errorf("the counts are %+v, want 2 removed and 4 deleted", missed)
	}
}
