package run

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestStartBeyondLoopback(t *testing.T) {
	const exposed, member = "reachable from other machines", " --catalog-peers broker-1=http://192.0.2.1:1 --catalog-listen http://0.0.0.0:2"
	for args, want := range map[string]string{
		"":              exposed,
		"--auth":        exposed,
		"--insecure":    "",
		"--certs-dir c": "",
		"--certs-dir c --admin-listen :1" + member: "",
		"--certs-dir c --auth=off":                 exposed,
		"--certs-dir c --auth=optional":            exposed,
		"--certs-dir c --permissive":               exposed,
		"--certs-dir c --permissive --auth":        exposed,
		"--certs-dir c --permissive --insecure":    "",
		"--permissive --insecure":                  "add --certs-dir",
		"--tls-cert c --tls-key k":                 "",
		"--tls-cert c":                             "together",
		"--tls-cert c --tls-key k" + member:        "also needs --certs-dir",
		"--tls-proxy":                              "",
		"--tls-proxy --auth=off":                   exposed,
		"--tls-proxy" + member:                     "also needs --certs-dir",
		"--tls-proxy --certs-dir c" + member:       "",
	} {
		var cfg Config
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		cfg.Bind(flags)
		if err := flags.Parse(strings.Fields("--listen 0.0.0.0:4400 " + args)); err != nil {
			t.Fatal(err)
		}
		if err := cfg.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error = %v, want %q", args, err, want)
		}
	}
}
