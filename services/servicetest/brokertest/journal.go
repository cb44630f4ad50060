package brokertest

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
)

// Journal is a log that a test reads.
type Journal struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (j *Journal) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(b)
}

// Logger returns a logger that writes to the journal.
func (j *Journal) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(j, nil)) }

// Has reports whether the log contains a text.
func (j *Journal) Has(s string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Contains(j.text.String(), s)
}

// End returns the last lines.
func (j *Journal) End(lines int) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := strings.Split(j.text.String(), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
