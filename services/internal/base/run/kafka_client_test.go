package run

import (
	"strings"
	"testing"
)

func TestClientCertificatesNeedBothFilesTLSAndTokens(t *testing.T) {
	const both = "--kafka-client-ca=c --kafka-client-rules=r "
	for flags, want := range map[string]bool{
		both + "--certs-dir=d":                 true,
		both + "--tls-cert=c --tls-key=k":      true,
		both + "--auth":                        false,
		both + "--tls-proxy":                   false,
		both + "--certs-dir=d --auth=off":      false,
		"--kafka-client-ca=c --certs-dir=d":    false,
		"--kafka-client-rules=r --certs-dir=d": false,
	} {
		if _, err := load(t, "", nil, strings.Fields(flags)...); (err == nil) != want {
			t.Errorf("%s: error = %v, want the flags accepted = %t", flags, err, want)
		}
	}
}
