package cli_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Rows: B140, B144. A group goes on behind what was printed for it; what was trimmed
// before it was read is said, once.
func TestGroupsGoOnWhereTheyWere(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "a\nb\nc\nd\ne\nf\n", "append", "g/s")
	group := func(want string, args ...string) {
		t.Helper()
		if got := good(t, s.address, "", append([]string{"read", "g/s", "--group", "indexer"}, args...)...); got != want {
			t.Errorf("%v: %q, want %q", args, got, want)
		}
	}
	group("a\nb\n", "--limit", "2")
	group("c\n", "--limit", "1", "--from", "end")
	has(t, good(t, s.address, "", "group", "describe", "g/s", "indexer"), "shard 0", "offset 3", "3 behind")
	good(t, s.address, "", "trim", "g/s", "5")
	has(t, good(t, s.address, "", "group", "list", "g/s"), "indexer", "1 behind", "2 trimmed")
	if r := varve(t, s.address, "", "read", "g/s", "--group", "indexer"); r.code != 1 || r.out != "" || !strings.Contains(r.err, "--skip-trimmed") {
		t.Errorf("read after a trim = %+v, want exit code 1, no records and the advice --skip-trimmed", r)
	}
	r := varve(t, s.address, "", "read", "g/s", "--group", "indexer", "--skip-trimmed")
	has(t, r.err, "2 records are gone", "offset 5")
	if r.out != "f\n" {
		t.Errorf("%+v", r)
	}
	group("")
	has(t, good(t, s.address, "", "group", "reset", "g/s", "indexer", "--to", "-1"), "offset 5")
	group("f\n")
	has(t, good(t, s.address, "", "group", "reset", "g/s", "indexer", "--to", "end"), "offset 6")
	group("")
	has(t, good(t, s.address, "", "group", "delete", "g/s", "indexer", "--yes"), "deleted")
	group("f\n")

	good(t, s.address, "", "stream", "create", "g/many", "--shards", "3")
	refuses := varve(t, s.address, "", "read", "g/many", "--group", "indexer")
	if has(t, refuses.err, "--shard"); refuses.code != 2 {
		t.Errorf("%+v", refuses)
	}
	has(t, good(t, s.address, "", "group", "reset", "g/many", "indexer", "--to", "start"), "shard 0", "shard 1", "shard 2")
}

// A reader that follows commits while it waits, also the last records before a signal;
// and ends when somebody else moves its group.
func TestGroupsCommitWhileTheyFollow(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "0\n", "append", "g/s")
	follow := func(want string) *process {
		t.Helper()
		p := begin(t, s.address, nil, "read", "g/s", "--group", "indexer", "--follow")
		if got := p.line(); got != want {
			t.Fatalf("%q, want %q", got, want)
		}
		return p
	}
	at := func(offset string) {
		t.Helper()
		for end := time.Now().Add(patience); !strings.Contains(varve(t, s.address, "", "group", "describe", "g/s", "indexer").out, offset); {
			if time.Now().After(end) {
				t.Fatalf("the group never comes to %s", offset)
			}
		}
	}
	p := follow("0")
	at("offset 1")
	good(t, s.address, "1\n", "append", "g/s")
	p.line()
	p.signal(syscall.SIGINT)
	p.end()
	at("offset 2")

	good(t, s.address, "2\n", "append", "g/s")
	p = follow("2")
	at("offset 3")
	good(t, s.address, "", "group", "reset", "g/s", "indexer", "--to", "start")
	good(t, s.address, "3\n", "append", "g/s")
	p.line()
	if code := p.end(); code != 1 {
		t.Errorf("exit code %d", code)
	}
	has(t, p.err.String(), "another reader uses this group")
	at("offset 0")
}

// A commit that was carried out, and whose answer is still on its way when the reading ends,
// is not taken for somebody else's.
func TestGroupsEndDuringACommit(t *testing.T) {
	t.Parallel()
	s := dev(t, "--ephemeral")
	good(t, s.address, "0\n", "append", "g/s")
	carriedOut, answer := make(chan struct{}), make(chan struct{})
	h2 := new(http.Protocols)
	h2.SetUnencryptedHTTP2(true)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(s.address, "http://")})
	proxy.Transport = &http.Transport{Protocols: h2}
	var first sync.Once
	proxy.ModifyResponse = func(r *http.Response) error {
		if strings.HasSuffix(r.Request.URL.Path, "/CommitPositions") {
			first.Do(func() {
				close(carriedOut)
				<-answer
			})
		}
		return nil
	}
	between := httptest.NewUnstartedServer(proxy)
	between.Config.Protocols = new(http.Protocols)
	between.Config.Protocols.SetHTTP1(true)
	between.Config.Protocols.SetUnencryptedHTTP2(true)
	between.Start()
	defer between.Close()

	p := begin(t, between.URL, nil, "read", "g/s", "--group", "indexer", "--follow")
	p.line()
	<-carriedOut
	good(t, s.address, "1\n", "append", "g/s")
	p.line()
	p.signal(syscall.SIGINT)
	time.Sleep(200 * time.Millisecond) // it hears the signal, and would break the commit off
	close(answer)
	p.end()
	has(t, good(t, s.address, "", "group", "describe", "g/s", "indexer"), "offset 2")
}
