package report

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/varve-io/varve/loadtest/runner"
)

// Text writes the result of a load test as tables. The last line is the verdict.
func Text(w io.Writer, r *runner.Result) error {
	var text strings.Builder
	fmt.Fprintf(&text, "%s\n%s\n\n", title(r), strings.Join(circumstances(r), "\n"))
	for _, g := range grids(r) {
		g.print(&text)
	}
	for _, remark := range remarks(r) {
		fmt.Fprintln(&text, "!", remark)
	}
	fmt.Fprintln(&text, r.Verdict.String())
	_, err := io.WriteString(w, text.String())
	return err
}

// print aligns names to the left and figures to the right.
func (g *grid) print(text *strings.Builder) {
	rows, width := append([][]string{g.Head}, g.Rows...), 0
	for _, row := range rows {
		width = max(width, len(row[0]))
	}
	t := tabwriter.NewWriter(text, 0, 0, 0, ' ', tabwriter.AlignRight)
	for _, row := range rows {
		fmt.Fprintf(t, "%-*s\t  %s\t\n", width, row[0], strings.Join(row[1:], "\t  "))
	}
	t.Flush()
	if g.Note != "" {
		fmt.Fprintln(text, g.Note)
	}
	fmt.Fprintln(text)
}

// JSON writes the whole result on one line, and beside its fields "ok": whether it is verified.
func JSON(w io.Writer, r *runner.Result) error {
	return json.NewEncoder(w).Encode(struct {
		OK bool `json:"ok"`
		*runner.Result
	}{r.Verdict.OK(), r})
}

//go:embed page.html
var page string

// HTML writes one page with the tables, plots and the workload. It has no script, and loads
// nothing else.
func HTML(w io.Writer, r *runner.Result) error {
	t, err := template.New("page").Parse(page)
	if err != nil {
		return err
	}
	file, err := r.Workload.YAML()
	if err != nil {
		return err
	}
	return t.Execute(w, map[string]any{
		"Title": title(r), "Circumstances": circumstances(r), "OK": r.Verdict.OK(), "Verdict": r.Verdict.String(),
		"Remarks": remarks(r), "Grids": grids(r), "Plots": plots(r), "Workload": file,
	})
}
