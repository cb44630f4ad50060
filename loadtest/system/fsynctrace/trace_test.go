package fsynctrace

import (
	"strings"
	"testing"
)

func TestJudge(t *testing.T) {
	const (
		write      = `1  pwrite64(9</data/a>, "\0traced-00000001", 16, 0) = 16` + "\n"
		writeBegin = `1  pwrite64(9</data/a>, "\0traced-00000001", 16, 0 <unfinished ...>` + "\n"
		writeEnd   = "1  <... pwrite64 resumed>) = 16\n"
		sync       = "2  fdatasync(9</data/a>)   = 0 (DELAYED)\n"
		syncBegin  = "2  fdatasync(9</data/a> <unfinished ...>\n"
		syncEnd    = "2  <... fdatasync resumed>) = 0\n"
	)
	for name, c := range map[string]struct {
		before, after string // the answer
		ok            bool
	}{
		"in order":              {write + sync, sync, true},
		"in order, split":       {writeBegin + writeEnd + syncBegin + syncEnd, "", true},
		"never written":         {sync, "", false},
		"answer before fsync":   {write, sync, false},
		"answer during fsync":   {write + syncBegin, syncEnd, false},
		"write during fsync":    {syncBegin + write + syncEnd, sync, false},
		"fsync during write":    {writeBegin + sync + writeEnd, sync, false},
		"fsync of another file": {write + "2  fsync(8</data/b>) = 0\n", "", false},
		"failed fsync":          {write + "2  fsync(9</data/a>) = -1 EIO (Input/output error)\n", "", false},
		"outside of the data":   {strings.ReplaceAll(write+sync, "/data/", "/data2/"), "", false},
	} {
		if r := judge(c.before+c.after, "/data", map[string]int64{label(1): int64(len(c.before))}); r.OK() != c.ok {
			t.Errorf("%s: early: %v", name, r)
		}
	}
}
