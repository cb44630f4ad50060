package compaction

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

func TestPlanLeavesHeldRecordsUntilTheirWindowEnds(t *testing.T) {
	const hour = meta.Micros(3600e6)
	segments := []meta.SegmentRef{
		{FirstOffset: 0, NextOffset: 10, Size: 100, FirstTime: hour, LastTime: hour},
		{FirstOffset: 10, NextOffset: 20, Size: 100, FirstTime: hour, LastTime: hour},
	}
	for _, test := range []struct {
		name    string
		held    meta.Offset
		window  time.Duration
		now     meta.Micros
		wantEnd meta.Offset
	}{
		{"all jobs are finished", 20, 0, 2 * hour, 20},
		{"the second segment has a job", 15, 0, 100 * hour, 10},
		{"the first segment has a job", 0, 0, 100 * hour, 0},
		{"the window is far from its end", 15, 24 * time.Hour, 2 * hour, 10},
		{"the window asks for the erasure", 15, 24 * time.Hour, 14 * hour, 20},
	} {
		plan := NewPlan(&tiering.Manifest{NextOffset: 20}, segments, Policy{Held: &test.held, Window: test.window}, test.now, 0)
		if plan.End != test.wantEnd {
			t.Errorf("%s: the plan ends at offset %d, want %d", test.name, plan.End, test.wantEnd)
		}
	}
	clean := &tiering.Manifest{NextOffset: 20, Compaction: &entry.Compaction{Clean: 20, Deletes: []entry.Deletes{{Below: 20, Since: hour}}}}
	if plan := NewPlan(clean, segments, Policy{Held: new(meta.Offset(15))}, 100*hour, 0); plan.Expired != 0 || plan.Due != 0 {
		t.Errorf("the plan is %+v, want it to leave the held null values", plan)
	}
}
