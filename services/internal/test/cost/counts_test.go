//go:build cost

package cost_test

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// kind is a kind of work, and a column of the table.
type kind int

const (
	allocations kind = iota
	logBytes
	zeroBytes
	logReads
	syncs
	messages
	proposals
	bucketRequests
	numKinds
)

var kinds = [numKinds]struct {
	name string
	// noise is what a background job may add to a whole measurement. Without this allowance, one
	// run of a job would fail a count that is close to zero.
	noise float64
}{
	allocations:    {"allocations", 0},
	logBytes:       {"log-bytes", 4096},
	zeroBytes:      {"zero-bytes", 4096},
	logReads:       {"log-reads", 3},
	syncs:          {"syncs", 3},
	messages:       {"messages", 6},
	proposals:      {"proposals", 2},
	bucketRequests: {"bucket-requests", 2},
}

// counts has an amount of each kind.
type counts [numKinds]float64

func (c counts) String() string {
	var parts []string
	for k, count := range c {
		parts = append(parts, kinds[k].name+" "+format(count))
	}
	return strings.Join(parts, ", ")
}

// tolerance is the change at which a count fails.
const tolerance = 0.2

// changed reports whether a count for one of several units differs from the table's by at least a
// fraction of that, and by more than the noise.
func (k kind) changed(got, want, fraction float64, units int) bool {
	const roundingError = 1e-9
	difference := math.Abs(got - want)
	if difference*float64(units) <= kinds[k].noise+roundingError {
		return false
	}
	return difference >= want*fraction-roundingError
}

// compare describes each count that has risen or fallen by the tolerance.
func compare(got, want counts, units int) (problems []string) {
	for k := range numKinds {
		if !k.changed(got[k], want[k], tolerance, units) {
			continue
		}
		change := fmt.Sprintf("from %s to %s", format(want[k]), format(got[k]))
		if want[k] > 0 {
			change += fmt.Sprintf(" (%+.0f%%)", 100*(got[k]/want[k]-1))
		}
		if got[k] > want[k] {
			problems = append(problems, fmt.Sprintf("%s rose %s", kinds[k].name, change))
		} else {
			problems = append(problems, fmt.Sprintf("%s fell %s, so the table no longer guards this count", kinds[k].name, change))
		}
	}
	return problems
}

// format writes a count with three significant digits, or with all digits before the point.
func format(count float64) string {
	if count >= 100 {
		return strconv.FormatFloat(count, 'f', 0, 64)
	}
	return strconv.FormatFloat(count, 'g', 3, 64)
}

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		name      string
		got, want float64
		units     int
		problem   string
	}{
		{"equal", 5, 5, 100, ""},
		{"less than a fifth more", 5.99, 5, 100, ""},
		{"a fifth more", 3.6, 3, 100, "proposals rose from 3 to 3.6 (+20%)"},
		{"less than a fifth fewer", 4.01, 5, 100, ""},
		{"a fifth fewer", 4, 5, 100, "proposals fell from 5 to 4 (-20%), so the table no longer guards this count"},
		{"noise above zero", 0.02, 0, 100, ""},
		{"more than noise above zero", 0.03, 0, 100, "proposals rose from 0 to 0.03"},
		{"one unit", 353, 50, 1, "proposals rose from 50 to 353 (+606%)"},
	} {
		var want []string
		if c.problem != "" {
			want = append(want, c.problem)
		}
		if got := compare(counts{proposals: c.got}, counts{proposals: c.want}, c.units); !slices.Equal(got, want) {
			t.Errorf("%s: problems = %q, want %q", c.name, got, want)
		}
	}
}
