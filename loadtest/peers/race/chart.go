package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
)

// chart draws the ratios of rows as SVG, on a logarithmic axis. A bar points to the right where Varve
// is better, and a mark shows the target. Rows without a ratio are left out.
func (r *race) chart(rows []row) []byte {
	const width, center, doubling, line, top = 900, 520, 56, 22, 44
	var bars bytes.Buffer
	y := top
	for _, row := range rows {
		us, them := row.entries(r.options)
		ours, ourErr := r.sample(us, row.metric)
		theirs, theirErr := r.sample(them, row.metric)
		if ourErr != nil || theirErr != nil || us == them || row.rival.ownTool {
			continue
		}
		x := func(ratio float64) float64 {
			if !row.metric.moreIsBetter() {
				ratio = 1 / ratio
			}
			return center + doubling*min(max(math.Log2(ratio), -3), 5.5)
		}
		ratio, color := ours.median()/theirs.median(), "#2b7bba"
		if _, ok := r.judge(row); !ok {
			color = "#d9822b"
		}
		fmt.Fprintf(&bars, `<text x="8" y="%d">%s</text><rect x="%.0f" y="%d" width="%.0f" height="14" fill="%s"/>`,
			y+12, html.EscapeString(row.name()), min(x(ratio), center), y, max(1, math.Abs(x(ratio)-center)), color)
		if row.reach > 0 {
			fmt.Fprintf(&bars, `<path d="M%.0f %dv20" stroke="#111" stroke-width="2"/>`, x(row.reach), y-3)
		}
		fmt.Fprintf(&bars, `<text x="%d" y="%d" text-anchor="end">%.2f</text>`+"\n", width-8, y+12, ratio)
		y += line
	}
	svg := fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">`+"\n"+
		`<rect width="100%%" height="100%%" fill="#fff"/><text x="8" y="16">The black mark is the target, and orange misses it.</text>`+"\n"+
		`<text x="%d" y="16" text-anchor="end">Varve is worse</text><text x="%d" y="16">Varve is better</text><text x="%d" y="34" text-anchor="end">ratio</text>`+"\n",
		width, y+4, center-8, center+8, width-8)
	for step := -2; step <= 5; step++ {
		svg = fmt.Appendf(svg, `<path d="M%d %dV%d" stroke="#ccc"/><text x="%[1]d" y="34" text-anchor="middle">%[4]g×</text>`+"\n",
			center+doubling*step, top-4, y, math.Exp2(math.Abs(float64(step))))
	}
	return fmt.Appendf(svg, "%s</svg>\n", &bars)
}
