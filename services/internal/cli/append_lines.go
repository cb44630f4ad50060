package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/varve-io/varve/sdk"
)

// This file reports the results of an append by the lines of its input.

// maxLineRanges bounds the list of failed lines in an error.
const maxLineRanges = 100

type linePosition struct {
	line     int
	position string
}

// callback returns the function that gets the result of the current line.
func (a *appender) callback(abort context.CancelCauseFunc) func(sdk.Position, error) {
	line := a.input.decoder.Line()
	return func(at sdk.Position, err error) {
		a.count(line, at, 1, err)
		if err != nil {
			abort(err)
		}
	}
}

func (a *appender) orderedPositions() []string {
	slices.SortStableFunc(a.positions, func(a, b linePosition) int { return cmp.Compare(a.line, b.line) })
	all := make([]string, len(a.positions))
	for i, p := range a.positions {
		all[i] = p.position
	}
	return all
}

func (a *appender) printPositions(out io.Writer) error {
	return printText(out, func(w io.Writer) {
		for _, position := range a.orderedPositions() {
			printLine(w, "%s", position)
		}
	})
}

// lineRanges sorts line numbers, and lists them as in "3, 7-9".
func lineRanges(lines []int) string {
	slices.Sort(lines)
	var ranges []string
	for len(lines) > 0 && len(ranges) < maxLineRanges {
		text, n := fmt.Sprint(lines[0]), 1
		for n < len(lines) && lines[n] == lines[0]+n {
			n++
		}
		if n > 1 {
			text += fmt.Sprint("-", lines[n-1])
		}
		ranges, lines = append(ranges, text), lines[n:]
	}
	if len(lines) > 0 {
		ranges = append(ranges, fmt.Sprintf("and %d more", len(lines)))
	}
	return strings.Join(ranges, ", ")
}
