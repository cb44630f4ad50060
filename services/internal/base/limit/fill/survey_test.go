package fill

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestProblemNamesTheFullestObject(t *testing.T) {
	var s Survey
	for object, used := range map[string]int{"a": 74, "b": 90, "c": 75} {
		Add(&s, Groups, object, used, 100)
	}
	Add(&s, Positions, "below", 74, 100)
	Add(&s, Quota, "unlimited", 1, 0)
	want := []string{"namespace b is at 90% of its limit of groups (the fullest of 2): " + deleteGroups}
	if got := s.Problems(); !slices.Equal(got, want) {
		t.Errorf("problems = %q, want %q", got, want)
	}
}

func TestEveryLimitIsInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for l := range Limits {
		if descriptions[l].advice == "" && l != Quota || !strings.Contains(string(page), "`"+l.String()+"`") {
			t.Errorf("limit %d (%s): want advice, and a row in limits.md", l, l)
		}
	}
}
