package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/varve-io/varve/loadtest/peers/internal/ordinary"
)

// periods are the p99 of each period of one run of ordinarySustained.
type periods struct {
	entrant entrant
	p99     []time.Duration
}

func (p periods) String() string {
	var values []string
	for _, d := range p.p99 {
		values = append(values, fmt.Sprintf("%.1f", d.Seconds()*1e3))
	}
	return fmt.Sprintf("%s, p99 in ms of each period of %v: %s", p.entrant, ordinary.Period, strings.Join(values, " "))
}

// printPeriods writes a paragraph for each run of ordinarySustained.
func (r *race) printPeriods(w io.Writer) {
	for _, p := range r.periods {
		_, _ = fmt.Fprintf(w, "\n%s on %s\n", ordinarySustained, p)
	}
}
