package fsynctrace

import (
	"fmt"
	"regexp"
	"strings"
)

// Result is what a trace shows.
type Result struct {
	Acknowledged int // records
	Early        int // of those, acknowledged before an fsync had covered them
	Fsyncs       int // that covered at least one record
}

// OK reports whether records were acknowledged, and none of them early.
func (r Result) OK() bool { return r.Acknowledged > 0 && r.Early == 0 }

func (r Result) String() string {
	return fmt.Sprintf("%d of %d records, %d fsyncs", r.Early, r.Acknowledged, r.Fsyncs)
}

func label(n int) string { return fmt.Sprintf("traced-%08d", n) }

// A call is one line of `strace -f -y`, or two if another thread came between:
//
//	17 fdatasync(9</data/wal/1> <unfinished ...>
//	17 <... fdatasync resumed>) = 0 (DELAYED)
var (
	begins   = regexp.MustCompile(`^(\w+)\(\d+<([^>]*)>`)
	succeeds = regexp.MustCompile(`^ = \d+( \(DELAYED\))?\n$`)
	labels   = regexp.MustCompile(`traced-\d{8}`)
)

// call is a write or an fsync that has begun.
type call struct {
	file    string
	fsync   bool
	records []string // that it writes, or that were written when it began
}

// judge holds a trace against answers: for each label, the trace's length in bytes when
// the record was acknowledged. Only files under dir count.
func judge(trace, dir string, answers map[string]int64) Result {
	r := Result{Acknowledged: len(answers)}
	var (
		running = map[string]call{}     // by thread
		written = map[string][]string{} // by file
		durable = map[string]int64{}    // by label: from where on in the trace
		at      int64
	)
	for line := range strings.Lines(trace) {
		at += int64(len(line))
		thread, text, _ := strings.Cut(line, " ")
		if m := begins.FindStringSubmatch(strings.TrimLeft(text, " ")); m != nil && strings.HasPrefix(m[2], dir+"/") {
			if file := m[2]; m[1] == "fsync" || m[1] == "fdatasync" {
				running[thread] = call{file, true, written[file]}
			} else {
				running[thread] = call{file, false, labels.FindAllString(text, -1)}
			}
		}
		if strings.HasSuffix(text, "<unfinished ...>\n") {
			continue
		}
		c := running[thread]
		delete(running, thread)
		if !succeeds.MatchString(text[max(0, strings.LastIndex(text, " = ")):]) {
			continue
		}
		if !c.fsync {
			written[c.file] = append(written[c.file], c.records...)
			continue
		}
		before := len(durable)
		for _, record := range c.records {
			if durable[record] == 0 {
				durable[record] = at
			}
		}
		if len(durable) > before {
			r.Fsyncs++
		}
	}
	for record, answered := range answers {
		if since, ok := durable[record]; !ok || answered < since {
			r.Early++
		}
	}
	return r
}
