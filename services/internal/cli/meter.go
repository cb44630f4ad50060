package cli

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/varve-io/varve/services/internal/base/unit"
)

const (
	meterInterval = 200 * time.Millisecond
	meterDelay    = 500 * time.Millisecond // A command that ends sooner shows no progress.
)

// transferred is how far an append or a read has got.
type transferred struct {
	records, bytes uint64
	fraction       float64 // of the whole input; 0 if its size is unknown
}

// meter shows the progress of an append or a read on one line of a terminal, and a summary at
// the end. Anywhere else it prints only warnings.
type meter struct {
	w       io.Writer
	verb    string // "appended" or "read"
	enabled bool
	began   time.Time
	done    chan struct{}
	drawing sync.WaitGroup

	mu    sync.Mutex // guards w and width
	width int        // of the line on the screen
}

func newMeter(w io.Writer, verb string, quiet bool) *meter {
	return &meter{w: w, verb: verb, enabled: !quiet && isTerminal(w), began: time.Now(), done: make(chan struct{})}
}

// show draws the progress until stop is called. The line is drawn only while the count changes,
// so that it does not disturb a pager that has stopped reading.
func (m *meter) show(current func() transferred) {
	if !m.enabled || os.Getenv("TERM") == "dumb" {
		return
	}
	m.drawing.Go(func() {
		ticker := time.NewTicker(meterInterval)
		defer ticker.Stop()
		for previous := uint64(0); ; {
			select {
			case <-m.done:
				return
			case <-ticker.C:
			}
			now := current()
			if now.records != previous && m.isLong() {
				m.draw(now)
			}
			previous = now.records
		}
	})
}

// isLong reports whether the command has run long enough to show its progress.
func (m *meter) isLong() bool { return time.Since(m.began) >= meterDelay }

func (m *meter) draw(t transferred) {
	line := fmt.Sprintf("%s %s, %s, %s/s", m.verb, unit.Count(t.records, "record"), unit.RoundSize(t.bytes), m.rate(t))
	if t.fraction > 0 {
		line += fmt.Sprintf(", %d%%", int(100*min(t.fraction, 1)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.width = max(m.width, len(line))
	_, _ = fmt.Fprintf(m.w, "%-*s\r", m.width, line)
}

func (m *meter) rate(t transferred) string {
	return unit.RoundSize(uint64(float64(t.bytes) / max(time.Since(m.began), time.Millisecond).Seconds()))
}

// erase removes the progress line. The caller holds mu.
func (m *meter) erase() {
	if m.width > 0 {
		_, _ = fmt.Fprintf(m.w, "\r%*s\r", m.width, "")
		m.width = 0
	}
}

// warnf prints a warning in place of the progress line.
func (m *meter) warnf(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.erase()
	warnf(m.w, format, args...)
}

// stop ends the drawing and removes the progress line.
func (m *meter) stop() {
	close(m.done)
	m.drawing.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.erase()
}

// summarize prints the totals of a command that succeeded.
func (m *meter) summarize(t transferred, where string) {
	if !m.enabled {
		return
	}
	speed := ""
	if m.isLong() {
		speed = fmt.Sprintf(" (%s/s)", m.rate(t))
	}
	_, _ = fmt.Fprintf(m.w, "%s (%s) %s in %s%s\n", colors(m.w).green(m.verb+" "+unit.Count(t.records, "record")),
		unit.RoundSize(t.bytes), escape(where), unit.RoundDuration(time.Since(m.began)), speed)
}
