package cli_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// freePortRange returns a port from which three brokers, their catalog and their admin ports can
// be numbered. It lies below the range from which the kernel assigns ports.
func freePortRange(t *testing.T) int {
	t.Helper()
	free := func(first int) bool {
		for i := range 12 {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first+i/3*100+i%3))
			if err != nil || l.Close() != nil {
				return false
			}
		}
		return true
	}
	for first := 21000 + os.Getpid()%30*3; first < 30000; first += 400 {
		if free(first) {
			return first
		}
	}
	t.Fatal("no range of ports is free")
	return 0
}

func TestDevPassesItsSettingsToSeveralBrokers(t *testing.T) {
	t.Parallel()
	home, port := t.TempDir(), freePortRange(t)
	address := func(n int) string { return fmt.Sprintf("127.0.0.1:%d", port+n) }
	config := filepath.Join(home, "varve.yaml")
	settings := fmt.Sprintf("brokers: 3\ndata: ~/data\nwal-budget: 64MiB\ncatalog-quota: 5MiB\nlisten: %s\nadmin-listen: %s\nreach: {broker-1: '%s'}\n", address(0), address(300), address(0))
	if err := os.WriteFile(config, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	p := begin(t, "", []string{"HOME=" + home, "VARVE_CONFIG=" + config}, "dev")
	defer func() {
		p.signal(syscall.SIGTERM)
		if code := p.end(); code != 0 {
			t.Errorf("exit code = %d, want 0: %s", code, p.err.String())
		}
	}()
	p.says("varve is ready at ")
	good(t, address(0), "x\n", "append", "a/b")
	for i := range 3 {
		name := "broker-" + strconv.Itoa(i+1)
		p.says("started " + name + " at " + address(i) + ", process id ")
		if _, err := os.Stat(filepath.Join(home, "data", name, "wal")); err != nil {
			t.Errorf("the log of %s is not in the home directory: %v", name, err)
		}
		awaitPage(t, "http://"+address(300+i)+"/metrics", http.StatusOK, "varve_catalog_quota_bytes 5.24288e+06\n")
	}
	has(t, good(t, address(0), "", "doctor", "--data", filepath.Join(home, "data", "broker-1"), "--objects", "dir://"+filepath.Join(home, "data", "objects")),
		"broker broker-3 at "+address(2)+" is ready", "the bucket belongs to cluster")
}
