package catalog

import (
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
)

var sampleDeadline = Deadline{At: 1e15, Name: meta.StreamName{Namespace: "n", Name: "a/b"}, Incarnation: 7}

func TestDeadlineKeysMatchTheirGoldenFile(t *testing.T) {
	var rows []byte
	for _, op := range sampleDeadline.put() {
		rows = append(rows, op.Key+"\t"+string(op.Value)+"\n"...)
	}
	fields := strings.Fields(string(golden.File(t, 2, "deadline.txt", rows)))
	if d, err := parseDeadline(fields[2]); err != nil || d != sampleDeadline || d.lifetimeKey() != fields[0] {
		t.Errorf("%q decodes to %+v, %v, want %+v", fields, d, err, sampleDeadline)
	}
}

func FuzzParseDeadline(f *testing.F) {
	f.Add(strings.TrimPrefix(sampleDeadline.indexKey(), dirDeadlines))
	f.Add("ffffffffffffffff/n/a/0000000000000007")
	f.Fuzz(func(t *testing.T, key string) {
		if d, err := parseDeadline(dirDeadlines + key); err == nil && d.indexKey() != dirDeadlines+key {
			t.Errorf("%q decodes to %+v, which has the key %q", key, d, d.indexKey())
		}
	})
}
