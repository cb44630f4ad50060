package planner

import (
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
)

func TestACopyAcceptsOnlyDamageThatRepeatsAndIsReported(t *testing.T) {
	s, id := suspects{}, simulated.Shard(0)
	for i, attempt := range []struct {
		missing                  []string
		reported, accepted, read bool
	}{
		{missing: []string{"moved"}},
		{missing: []string{"lost"}},
		{missing: []string{"lost"}, read: true},
		{missing: []string{"lost", "merged"}, reported: true, read: true},
		{missing: []string{"lost"}, reported: true, accepted: true, read: true},
	} {
		c := newCopier(new(Plan), nil, Copying{})
		c.reported[id] = attempt.reported
		for _, key := range attempt.missing {
			_ = c.note(id, key, bucket.ErrNotExist)
		}
		if err := s.add(c); (err == nil) != attempt.accepted || s[id].read != attempt.read {
			t.Errorf("attempt %d: the error is %v and the suspect %+v, want %+v", i+1, err, s[id], attempt)
		}
	}
}
