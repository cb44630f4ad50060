//go:build cost

package cost_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
)

const tableFile = "testdata/costs.txt"

const tableComment = `# The work for one unit of each operation, summed over three brokers. The package comment explains the columns.
# "make test-cost ARGS=-update" writes this file. A commit that raises a count says why in its message.
`

// table has the counts of each operation by its name.
type table map[string]counts

func parseTable(text string) (table, error) {
	rows := table{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") || fields[0] == "operation" {
			continue
		}
		if len(fields) <= int(numKinds) {
			return nil, fmt.Errorf("the row %s has %d columns, want a name and %d counts", fields[0], len(fields), numKinds)
		}
		var row counts
		for k := range row {
			count, err := strconv.ParseFloat(fields[1+k], 64)
			if err != nil {
				return nil, fmt.Errorf("the row %s: %w", fields[0], err)
			}
			row[k] = count
		}
		rows[fields[0]] = row
	}
	return rows, nil
}

// encode writes the rows of the given operations, in their order.
func (rows table) encode(all []operation) []byte {
	out := bytes.NewBufferString(tableComment)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	cells := []string{"operation"}
	for _, k := range kinds {
		cells = append(cells, k.name)
	}
	_, _ = fmt.Fprintln(w, strings.Join(cells, "\t")+"\tunit") // A buffer takes every write.
	for _, op := range all {
		row, ok := rows[op.name]
		if !ok {
			continue
		}
		cells = []string{op.name}
		for _, count := range row {
			cells = append(cells, format(count))
		}
		_, _ = fmt.Fprintln(w, strings.Join(cells, "\t")+"\t"+op.unit)
	}
	_ = w.Flush()
	return out.Bytes()
}

// update stores an operation's counts. It keeps those that have hardly changed, so that the
// difference between two tables shows only what a commit has done.
func (rows table) update(op operation, got counts) {
	const smallChange = 0.03
	row, known := rows[op.name]
	for k := range numKinds {
		if !known || k.changed(got[k], row[k], smallChange, op.units) {
			row[k] = got[k]
		}
	}
	rows[op.name] = row
}
