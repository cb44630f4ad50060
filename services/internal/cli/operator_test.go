package cli_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Each command is interrupted while it waits for a server or a bucket that does not answer.
func TestInterruptedOperatorCommandsFail(t *testing.T) {
	t.Parallel()
	for i, command := range []string{
		"snapshot create",
		"snapshot delete 1-1 --yes",
		"cluster drain b1",
		"cluster member remove b1",
		"shard abandon --broker b1 --yes",
		"shard move app --to b2",
		"stream repair app --yes",
		"stream undelete app --snapshot 1-1",
		"group reset app g --to earliest",
		"feature finalize --all",
		"clock confirm",
		"fsck --from BUCKET",
		"restore --from BUCKET --data DATA --dry-run",
		"segment inspect --objects BUCKET key",
	} {
		t.Run(command, func(t *testing.T) {
			asked, done := make(chan struct{}), make(chan struct{})
			var once sync.Once
			silent := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				once.Do(func() { close(asked) })
				<-done
			}))
			silent.Config.Protocols = new(http.Protocols)
			silent.Config.Protocols.SetHTTP1(true)
			silent.Config.Protocols.SetUnencryptedHTTP2(true)
			silent.Start()
			defer silent.Close()
			defer close(done)

			args := strings.Fields(command)
			for i, arg := range args {
				switch arg {
				case "BUCKET":
					args[i] = "s3://bucket?endpoint=" + silent.URL
				case "DATA":
					args[i] = t.TempDir()
				}
			}
			server := ""
			if !strings.Contains(command, "BUCKET") {
				server, args = silent.URL, append(args, "--timeout", "1h")
			}
			p := begin(t, server, []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true"}, args...)
			select {
			case <-asked:
			case <-time.After(patience):
				t.Fatalf("the command sent no request: %s", p.err.String())
			}
			signal, want := syscall.SIGINT, 130
			if i%2 == 1 {
				signal, want = syscall.SIGTERM, 143
			}
			p.signal(signal)
			if code := p.end(); code != want {
				t.Errorf("exit code after %v = %d, want %d", signal, code, want)
			}
			has(t, p.err.String(), "varve: interrupted: ")
		})
	}
}
