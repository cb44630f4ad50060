package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/varve-io/varve/loadtest/runner"
)

// The area that lines are drawn in, as page.html has it.
const plotWidth, plotHeight = 480, 200

type point struct{ x, y float64 }

type series struct {
	name   string
	points []point
}

// plot is a line chart in the page's coordinates.
type plot struct {
	Title string
	X, Y  []tick
	Lines []line
	Bands []band // faults
}

type tick struct {
	At    float64
	Label string
}

type line struct{ Name, Path string }

type band struct {
	Number   int
	Name     string
	X, Width float64
}

// draw lays out the series that are not all zero.
func draw(title string, x, y axis, faults []runner.FaultResult, all ...series) plot {
	all = slices.DeleteFunc(all, func(s series) bool { return !slices.ContainsFunc(s.points, func(p point) bool { return p.y > 0 }) })
	for _, s := range all {
		for _, p := range s.points {
			x.include(p.x)
			y.include(p.y)
		}
	}
	if x.high == 0 {
		return plot{}
	}
	p := plot{Title: title, X: x.lay(0, plotWidth), Y: y.lay(plotHeight, 0)}
	for _, s := range all {
		p.Lines = append(p.Lines, line{s.name, path(s.points, &x, &y)})
	}
	for i, f := range faults {
		p.Bands = append(p.Bands, band{i + 1, f.Fault, x.at(f.From), max(1, x.at(f.To)-x.at(f.From))})
	}
	return p
}

// path joins points. A logarithmic axis has no zero: the line has a gap there.
func path(points []point, x, y *axis) string {
	const move, join = "M%g %gh0", "L%g %g" // h0 lets a lone point show
	var d strings.Builder
	verb := move
	for _, p := range points {
		if y.log && p.y <= 0 {
			verb = move
			continue
		}
		fmt.Fprintf(&d, verb, x.at(p.x), y.at(p.y))
		verb = join
	}
	return d.String()
}

// axis is linear from zero, or logarithmic over whole decades.
type axis struct {
	log   bool
	label func(float64) string

	low, high float64 // values
	from, to  float64 // where they lie
}

func (a *axis) include(v float64) {
	if a.high = max(a.high, v); a.log && v > 0 && (a.low == 0 || v < a.low) {
		a.low = v
	}
}

// lay puts the axis between two coordinates, and returns ticks at round values.
func (a *axis) lay(from, to float64) (ticks []tick) {
	a.from, a.to = from, to
	decade := func(v float64) float64 { return math.Pow10(int(math.Floor(math.Log10(v)))) }
	next := func(v float64) float64 { return 10 * v }
	if a.log {
		a.low, a.high = decade(a.low), 10*decade(a.high)
	} else {
		a.high *= 1.02
		step := decade(a.high) / 5
		for _, factor := range []float64{2.5, 2, 2} {
			if a.high/step > 7 {
				step *= factor
			}
		}
		next = func(v float64) float64 { return v + step }
	}
	for v := a.low; v <= a.high; v = next(v) {
		ticks = append(ticks, tick{a.at(v), a.label(v)})
	}
	return ticks
}

func (a *axis) at(v float64) float64 {
	share := v / a.high
	if a.log {
		share = math.Log(v/a.low) / math.Log(a.high/a.low)
	}
	return math.Round(10*(a.from+min(share, 1)*(a.to-a.from))) / 10
}
