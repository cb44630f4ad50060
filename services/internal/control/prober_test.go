package control

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestProberVerdict(t *testing.T) {
	// A round has one character for each of the brokers a, b and c: it answers (.), it does not
	// (x), the probe was not sent (?), or it has restarted and does not answer (r).
	for _, c := range []struct {
		name   string
		rounds []string
		want   string
	}{
		{"two failures are not enough", []string{".x.", ".x."}, ""},
		{"three are", []string{".x.", ".x.", ".x."}, "b"},
		{"they must be in a row", []string{".x.", ".x.", "...", ".x."}, ""},
		{"one answer does not clear it", []string{".x.", ".x.", ".x.", "..."}, "b"},
		{"three answers do", []string{".x.", ".x.", ".x.", "...", "...", "..."}, ""},
		{"a restart starts afresh", []string{".x.", ".x.", ".x.", ".r."}, ""},
		{"local errors do not count", []string{".?.", ".?.", ".?."}, ""},
		{"a failing majority means that this broker is cut off", []string{".xx", ".xx", ".xx"}, ""},
		{"its own address never answered", []string{"x..", "x..", "x.."}, ""},
		{"its own address stopped answering", []string{"...", "x..", "x..", "x.."}, "a"},
	} {
		p := NewProber("a", nil, slog.New(slog.DiscardHandler))
		rows := []catalog.BrokerRow{{ID: "a", Boot: 1}, {ID: "b", Boot: 1}, {ID: "c", Boot: 1}}
		for _, round := range c.rounds {
			errs := make([]error, len(rows))
			for i, result := range round {
				switch result {
				case 'r':
					rows[i].Boot++
					fallthrough
				case 'x':
					errs[i] = errors.New("timeout")
				case '?':
					errs[i] = ErrNotProbed
				}
			}
			p.record(rows, errs)
		}
		var got meta.BrokerID
		for _, row := range rows {
			if p.Unresponsive(row.ID) {
				got += row.ID
			}
		}
		if string(got) != c.want {
			t.Errorf("%s: unresponsive = %q, want %q", c.name, got, c.want)
		}
	}
}
