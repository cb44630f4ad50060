package sdk

import "testing"

func TestClientWithTLSNeverFallsBackToPlaintext(t *testing.T) {
	for _, c := range []struct{ seed, advertised, want string }{
		{"https://a:1", "b:1", "https://b:1"},
		{"https://a:1", "http://b:1", "https://b:1"},
		{"http://a:1", "b:1", "http://b:1"},
		{"http://a:1", "https://b:1", "https://b:1"},
	} {
		d := directory{seeds: []string{c.seed}}
		if got, err := d.brokerURL(c.advertised); got != c.want {
			t.Errorf("from %s, %s becomes %q (%v), want %s", c.seed, c.advertised, got, err, c.want)
		}
	}
}
