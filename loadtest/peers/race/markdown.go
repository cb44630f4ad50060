package main

import (
	"bytes"
	"fmt"
	"strings"
)

// markdown returns the rows as a table for the manual, followed by the periods of ordinarySustained.
func (r *race) markdown(rows []row) []byte {
	var b bytes.Buffer
	b.WriteString("| Measurement | Against | Varve | The other | Ratio | Target |\n| --- | --- | --- | --- | --- | --- |\n")
	for _, row := range rows {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(r.cells(row), " | "))
	}
	r.printPeriods(&b)
	return b.Bytes()
}

func (r *race) cells(row row) []string {
	us, them := row.entries(r.options)
	ours, ourErr := r.sample(us, row.metric)
	theirs, theirErr := r.sample(them, row.metric)
	measurement := "`" + strings.TrimSuffix(row.name(), "/"+row.rival.String()) + "`"
	against, ourFigure, theirFigure, ratio := row.rival.String(), "not run", "not run", ""
	if ourErr == nil {
		ourFigure = ours.spell(row.metric)
	}
	if theirErr == nil {
		theirFigure = theirs.spell(row.metric)
	}
	switch {
	case r.peerAlone:
		ourFigure = ""
	case us == them:
		against, theirFigure = "", ""
	case ourErr == nil && theirErr == nil:
		ratio = fmt.Sprintf("%.2f", ours.median()/theirs.median())
		if _, ok := r.judge(row); !ok {
			ratio += " (missed)"
		}
	}
	target := ""
	if row.reach > 0 && row.metric.moreIsBetter() {
		target = fmt.Sprintf("≥ %g", row.reach)
	} else if row.reach > 0 {
		target = fmt.Sprintf("≤ %g", row.reach)
	}
	return []string{measurement, against, ourFigure, theirFigure, ratio, target}
}
