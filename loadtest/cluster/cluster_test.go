package cluster

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/sdk"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAWipedClusterIsRestored(t *testing.T) {
	t.Parallel()
	s := Plain(Binary(t), t.TempDir(), 3, "--auto-create", "--wal-budget", "64MiB")
	s.KafkaNamespace, s.RealNetwork = "default", false
	c := ForTest(t, s)
	noError(t, c.Start(t.Context()))
	client, err := Dial(c.Servers)
	noError(t, err)
	_, err = client.Append(t.Context(), "a/b", []sdk.Record{{Value: []byte("one")}}, sdk.AppendOptions{Ack: sdk.AckArchive})
	noError(t, errors.Join(err, client.Close()))

	noError(t, c.Wipe())
	out, err := c.Restore(t.Context())
	if err != nil || !strings.Contains(out, "a/b") {
		t.Fatalf("restore = %q, %v, want the stream a/b", out, err)
	}
	for i, b := range c.Brokers {
		if out, _, err := b.Command(t.Context(), "read", "a/b", "--server", b.Options.Address); out != "one\n" {
			t.Errorf("read through %s = %q, %v, want one record", Name(i), out, err)
		}
		conn, err := net.Dial("tcp", b.Kafka)
		noError(t, err)
		noError(t, conn.Close())
	}
}

func TestAPlainBrokerThatExitsStaysDown(t *testing.T) {
	t.Parallel()
	b := ForTest(t, Plain(Binary(t), t.TempDir(), 1, "--wal-budget", "64MiB")).Brokers[0]
	noError(t, b.Up(t.Context()))
	b.Signal(syscall.SIGKILL)
	<-b.Done()
	if err := b.Stop(); b.ExitCode() != -1 || err == nil {
		t.Errorf("after SIGKILL: exit code %d and Stop() = %v, want -1 and an error", b.ExitCode(), err)
	}

	b.AddFlags("--broker", "other")
	err := b.Up(t.Context())
	if exit, ok := errors.AsType[*server.ExitedError](err); !ok || exit.Code != 1 || b.ExitCode() != 1 {
		t.Errorf("start under another name = %v with exit code %d, want exit code 1", err, b.ExitCode())
	}
	if out := b.Output(); !strings.Contains(out, "under that name") || strings.Contains(out, "msg=serving") {
		t.Errorf("output = %q, want that of the refused start alone", out)
	}
}
