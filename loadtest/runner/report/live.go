package report

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8/decor"

	"github.com/varve-io/varve/loadtest/runner"
)

// Live shows a load test while it runs: a [Progress] for each phase that takes a while, with
// the rates of the last second. It is not safe for concurrent use.
type Live struct {
	Out io.Writer

	progress *Progress // nil until the phase is told a second time
	rates    atomic.Value
	was      runner.Status
	when     time.Time
}

// Show is [runner.Options.Progress].
func (l *Live) Show(s runner.Status) {
	if s.Phase != l.was.Phase {
		l.End(true)
		l.was, l.when = s, time.Now()
		l.rates.Store("")
		return
	}
	if l.progress == nil {
		rates := func() string { return l.rates.Load().(string) }
		l.progress = start(l.Out, s.Phase, int64(max(s.Total, 1)), decor.Any(func(decor.Statistics) string { return rates() }), func(int64) string { return rates() })
		if l.progress.every = 2 * time.Second; l.progress.bar == nil {
			l.progress.Say("%s", s.Phase)
		}
	}
	if took := time.Since(l.when).Seconds(); took >= 0.9 {
		var parts []string
		for _, n := range []struct {
			what    string
			records uint64
		}{{"appended", s.Appended - l.was.Appended}, {"read", s.Read - l.was.Read}} {
			if n.records > 0 {
				parts = append(parts, fmt.Sprintf("%s %s/s", count(float64(n.records)/took), n.what))
			}
		}
		l.rates.Store(strings.Join(parts, ", "))
		l.was, l.when = s, time.Now()
	}
	l.progress.At(int64(min(s.Done, s.Total)))
}

// End takes the last bar away, as [Progress.End] does.
func (l *Live) End(complete bool) {
	if l.progress != nil {
		l.progress.End(complete)
		l.progress = nil
	}
}
