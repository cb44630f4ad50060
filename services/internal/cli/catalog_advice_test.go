package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/loopback"
)

func damageCatalog(t *testing.T, dir string) {
	noErrors(t, os.WriteFile(filepath.Join(dir, "member", "snap", "db"), []byte(strings.Repeat("garbage", 10_000)), 0o600))
}

func TestCatalogAdviceForASingleBroker(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(t *testing.T, dir string){
		"damaged": damageCatalog,
		"lost":    func(t *testing.T, dir string) { noErrors(t, os.RemoveAll(dir)) },
	} {
		t.Run(name, func(t *testing.T) {
			data := stoppedServer(t)
			s := dev(t, "--data", data)
			good(t, s.address, "two\n", "append", "a/b")
			s.Kill()
			fault(t, filepath.Join(data, "catalog"))
			followRestoreAdvice(t, data, "one\ntwo\n")
		})
	}
}

// followRestoreAdvice expects that a start advises a restore, and that this returns the records.
func followRestoreAdvice(t *testing.T, data, records string) {
	t.Helper()
	has(t, varve(t, "", "", serverArgs(data)...).err, "`varve restore`", "--logs")
	flags := []string{"--data", filepath.Join(t.TempDir(), "new"), "--objects", "dir://" + filepath.Join(data, "objects")}
	good(t, "", "", append([]string{"restore", "--yes", "--logs", data}, flags...)...)
	s := dev(t, flags...)
	wantRecords(t, s, "a/b", records)
	s.stop()
}

// setBack gives a stopped server a catalog from before the record "two" of a/b and the delete of a/gone.
func setBack(t *testing.T) (data string) {
	data = stoppedServer(t)
	s := dev(t, "--data", data)
	good(t, s.address, "secret\n", "append", "a/gone")
	s.stop()
	dir, old := filepath.Join(data, "catalog"), filepath.Join(t.TempDir(), "old")
	noErrors(t, os.CopyFS(old, os.DirFS(dir)))
	s = dev(t, "--data", data)
	good(t, s.address, "two\n", "append", "a/b")
	good(t, s.address, "", "stream", "delete", "a/gone", "--yes")
	s.stop()
	noErrors(t, os.RemoveAll(dir), os.Rename(old, dir))
	return data
}

func TestCatalogAdviceForAnOlderCatalog(t *testing.T) {
	t.Parallel()
	data := setBack(t)
	has(t, varve(t, "", "", serverArgs(data)...).err, "the catalog is older than the cluster's data")
	followRestoreAdvice(t, data, "one\ntwo\n")
}

func TestCatalogAdviceAfterMemberAlone(t *testing.T) {
	t.Parallel()
	data := setBack(t)
	good(t, "", "", "cluster", "member", "alone", data, "--yes")
	s := dev(t, "--data", data)
	if list := good(t, s.address, "", "stream", "list"); strings.Contains(list, "a/gone") {
		t.Errorf("the deleted stream has returned:\n%s", list)
	}
	has(t, good(t, s.address, "", "shard", "abandon", "--broker", "broker-1", "--yes"), "a/b")
	good(t, s.address, "three\n", "append", "a/b")
	good(t, s.address, "", "stream", "create", "a/later", "--shards", "2")
	s.stop()
	s = dev(t, "--data", data)
	wantRecords(t, s, "a/b", "one\ntwo\nthree\n")
	s.stop()

	// The journal has entries of the lost changes, which must not count as its newest.
	flags := []string{"--data", filepath.Join(t.TempDir(), "new"), "--objects", "dir://" + filepath.Join(data, "objects")}
	good(t, "", "", append([]string{"restore", "--logs", data}, flags...)...)
	s = dev(t, flags...)
	has(t, good(t, s.address, "", "stream", "list"), "a/later")
	wantRecords(t, s, "a/b", "one\ntwo\nthree\n")
}

func TestCatalogAdviceForOneMember(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	member, dir, others := c.servers[2], filepath.Join(c.Data(2), "catalog"), c.servers[0].address
	rejoin := func() {
		good(t, others, "", "cluster", "member", "replace", "broker-3")
		noErrors(t, os.RemoveAll(dir))
		wantRecords(t, member.up(), "a/b", "one\n")
	}
	old := filepath.Join(t.TempDir(), "old")
	member.stop()
	noErrors(t, os.CopyFS(old, os.DirFS(dir)))
	good(t, member.up().address, "one\n", "append", "a/b")
	member.stop()
	noErrors(t, os.RemoveAll(dir), os.Rename(old, dir))
	has(t, member.refused(), "older than the other members remember", "member replace broker-3", "move "+dir+" aside")
	rejoin()

	member.stop()
	damageCatalog(t, dir)
	has(t, member.refused(), "are damaged", "member replace", "move "+dir+" aside")
	rejoin()
}

func TestCatalogIgnoresTheProxyOfTheEnvironment(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the proxy got %s %s", r.Method, r.RequestURI)
		http.Error(w, "denied", http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	hold := func() string {
		address, err := loopback.Hold()
		noErrors(t, err)
		return address
	}
	// Go exempts loopback addresses and "localhost" from the proxy, but no other spelling of it.
	newURL := func() string { return "http://" + strings.Replace(hold(), "127.0.0.1", "LocalHost", 1) }
	dir := t.TempDir()
	start := func(name string, flags ...string) (address string) {
		s := newSingle(t, hold(), flags...)
		s.AddFlags("--insecure", "--auto-create", "--wal-budget", "64MiB", "--broker", name)
		s.AddFlags("--data", filepath.Join(dir, name), "--objects", "dir://"+filepath.Join(dir, "bucket"))
		s.Options.Env = append(s.Options.Env, "HTTP_PROXY="+proxy.URL, "HTTPS_PROXY="+proxy.URL, "NO_PROXY=", "no_proxy=")
		return s.up().address
	}
	peerA, peerB, endpoint := newURL(), newURL(), newURL()
	first := start("a", "--catalog-listen", endpoint, "--catalog-peers", "a="+peerA)
	good(t, first, "", "cluster", "member", "add", "b="+peerB)
	start("b", "--catalog-listen", newURL(), "--catalog-peers", fmt.Sprintf("a=%s,b=%s", peerA, peerB))
	third := start("c", "--catalog-endpoints", endpoint)
	good(t, third, "one\n", "append", "a/b")
	has(t, good(t, first, "", "cluster", "member", "list"), peerA, peerB)
}
