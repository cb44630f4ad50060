package sdk

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/sdk/link"
)

// A cluster may be restored on fewer brokers than the client has seeds.
func TestOnlyARestoredClusterIsAdoptedFromOneSeed(t *testing.T) {
	for name, row := range map[string]struct {
		answers string
		silent  time.Duration
		want    string
	}{
		"restored":                   {"cd.10", replacedAfter, "cd.10"},
		"restored beside a live one": {"cd.10", time.Second, "ab.9"},
		"an earlier generation":      {"cd.8", replacedAfter, "ab.9"},
		"the same generation":        {"cd.9", replacedAfter, "ab.9"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &directory{seeds: []string{"http://a", "http://b", "http://c"}}
				d.learn("http://a", http.Header{link.ClusterHeader: {"ab.9"}})
				time.Sleep(row.silent)
				d.learn("http://b", http.Header{link.ClusterHeader: {row.answers}})
				if d.cluster != row.want {
					t.Errorf("the client's cluster = %s, want %s", d.cluster, row.want)
				}
			})
		})
	}
}
