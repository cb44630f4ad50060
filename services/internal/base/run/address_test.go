package run_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/varve-io/varve/services/internal/base/run"
)

func configOf(t *testing.T, args string) (*run.Config, error) {
	t.Helper()
	cfg, flags := new(run.Config), pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg.Bind(flags)
	if err := flags.Parse(strings.Fields("--insecure --broker a " + args)); err != nil {
		t.Fatal(err)
	}
	return cfg, cfg.Validate()
}

func TestAdvertised(t *testing.T) {
	const member = "--catalog-listen http://0.0.0.0:2 --catalog-peers a=http://a.example:1"
	for _, test := range []struct{ args, bound, want string }{
		{member, "[::]:4400", "a.example:4400"},
		{member, "10.0.0.1:4400", "10.0.0.1:4400"},
		{member + " --advertise public:80", "[::]:4400", "public:80"},
		{"--catalog-endpoints http://127.0.0.1:2", "0.0.0.0:4400", "127.0.0.1:4400"},
		{"--catalog-endpoints http://no..name:2", "0.0.0.0:4400", "set --advertise"},
	} {
		cfg, err := configOf(t, test.args)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := cfg.Advertised(test.bound); got != test.want && !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s on %s: got %q, %v, want %q", test.args, test.bound, got, err, test.want)
		}
	}
}

func TestAddressMistakesAreUsageErrors(t *testing.T) {
	const peers = "--catalog-listen http://h:2 --catalog-peers a=http://h:1,"
	for args, want := range map[string]string{
		"--advertise 0.0.0.0:4400":   "cannot be dialled",
		"--advertise :4400":          "cannot be dialled",
		peers + "b=h:1":              "write http://HOST:PORT",
		peers + "b=http://i":         "a port",
		peers + "b=http://i:1/etcd":  "no path",
		peers + "b=http://h:1/":      "the same address",
		peers + "b=http://0.0.0.0:1": "--catalog-peer-listen",
	} {
		if _, err := configOf(t, args); run.ExitCode(err) != run.ExitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a usage error with %q", args, err, want)
		}
	}
}

func TestBucketURL(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("literal%20", 0o700); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"dir:///a/b":          "dir:///a/b",
		"dir:///a%20b":        "dir:///a%20b",
		"dir:///100%":         "dir:///100%25",
		"dir:///a#1/b?":       "dir:///a%231/b%3F",
		"dir:a#1":             "dir:a%231",
		"dir:literal%20":      "dir:literal%2520",
		"dir:///a?region=x":   "dir:///a?region=x",
		"dir://host/a#1":      "dir://host/a#1",
		"s3://b/p?region=x#y": "s3://b/p?region=x#y",
	} {
		if got := run.BucketURL(text); got != want {
			t.Errorf("BucketURL(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestUnreachableByPeers(t *testing.T) {
	for member, want := range map[string]bool{"10.0.0.1": true, "127.0.0.2": false, "localhost": false} {
		cfg := run.Config{Catalog: run.Catalog{Endpoints: []string{"http://" + member + ":1"}}}
		if got := cfg.UnreachableByPeers("127.0.0.1:4400"); got != want || cfg.UnreachableByPeers("10.0.0.2:4400") {
			t.Errorf("a loopback address beside a member at %s: got %v, want %v", member, got, want)
		}
	}
}
