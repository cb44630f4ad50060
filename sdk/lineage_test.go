package sdk

import (
	"errors"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestReaderFollowsALineageOnlyAfterTheServerCheckedItsPosition(t *testing.T) {
	r := &reader{client: dial(t, newFake(t), quick()), o: &reading{}, resolved: true, incarnation: 1, lineage: 7, next: 50}
	later := &varvev1.ReadResponse{Incarnation: 1, Lineage: 8, NextOffset: 50}

	var e *Error
	if done, err := r.page(later); done || !errors.As(err, &e) || !e.Retryable {
		t.Fatalf("a later lineage within a session: done = %t, %v; want an error that is retried", done, err)
	}
	if q := r.request().GetRead(); q.GetLineage() != 7 || q.GetOffset() != 50 {
		t.Fatalf("the next session asks for %v, want offset 50 of lineage 7", q)
	}
	if done, err := r.page(later); done || err != nil || r.lineage != 8 {
		t.Errorf("the first page of that session: done = %t, %v, lineage %d; want to go on in lineage 8", done, err, r.lineage)
	}
}
