package cli_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// What "read --json" prints can be appended again, whatever the records hold.
func TestJSONOfUnusualRecords(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	client, err := sdk.Dial(s.address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	records := []sdk.Record{
		{Headers: []sdk.Header{{Key: "a\xffb"}}},
		{Time: time.UnixMilli(time.Now().UnixMicro())},
		{Key: make([]byte, 4<<20-1<<10)}, // over 5 MiB in base64
	}
	p := client.Producer("odd/one")
	for _, r := range records {
		if _, err := p.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	printed := good(t, s.address, "", "read", "odd/one", "--json")
	for _, want := range []string{"\"key\":\"a\uFFFDb\"", `"createTime":"9999-12-31T23:59:59.999Z"`} {
		if !strings.Contains(printed, want) {
			t.Errorf("printed %.400q, want %s in it", printed, want)
		}
	}
	if got := good(t, s.address, printed, "append", "odd/two", "--format", "json", "--json"); !strings.Contains(got, `"records":3`) {
		t.Errorf("appending the output again printed %q, want 3 records", got)
	}
}

func TestAppendOnAConditionHasItsTimeout(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}
	}()
	r := varve(t, l.Addr().String(), "x\n", "append", "a/b", "--expected-offset", "0", "--timeout", "200ms")
	if r.code != 1 || !strings.Contains(r.err, "deadline exceeded") {
		t.Errorf("exit code %d with %q, want 1 and a timeout", r.code, r.err)
	}
}
