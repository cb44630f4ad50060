//go:build unix

package cli

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/varve-io/varve/services/internal/base/run"
)

func parsedServerFlags(t *testing.T, args string) (*cobra.Command, *run.Config) {
	t.Helper()
	cmd, cfg := new(cobra.Command), new(run.Config)
	cfg.Bind(cmd.Flags())
	if err := cmd.Flags().Parse(strings.Fields(args)); err != nil {
		t.Fatal(err)
	}
	return cmd, cfg
}

func TestDevOffersKafkaOnlyOnItsDefaultAddressAndAFreePort(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	taken, free := l.Addr().String(), "127.0.0.1:0"
	for _, tc := range []struct{ args, address, want, busy string }{
		{"", free, free, ""},
		{"", taken, "", taken},
		{"--listen 127.0.0.1:1", free, "", ""},
		{"--kafka-listen=", free, "", ""},
		{"--kafka-listen localhost:1", taken, "localhost:1", ""},
	} {
		cmd, cfg := parsedServerFlags(t, tc.args)
		if busy := offerKafka(cmd.Flags(), cfg, tc.address, 1); busy != tc.busy || cfg.Kafka.Listen != tc.want {
			t.Errorf("%+v: listener = %q, busy = %q", tc, cfg.Kafka.Listen, busy)
		}
	}
}

func TestSeveralDevBrokersGetConsecutiveKafkaPorts(t *testing.T) {
	cmd, cfg := parsedServerFlags(t, "--kafka-listen 127.0.0.1:9000 --kafka-advertise localhost:19000")
	several, err := newLocal(cmd, cfg, 3)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(several.arguments(2), func(arg string) bool { return !strings.HasPrefix(arg, "--kafka") })
	slices.Sort(got)
	if want := []string{"--kafka-advertise=localhost:19002", "--kafka-listen=127.0.0.1:9002"}; !slices.Equal(got, want) {
		t.Errorf("arguments of the third broker = %v, want %v", got, want)
	}
}
