package sdk_test

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/varve-io/varve/sdk"
)

func TestSourceOfACopy(t *testing.T) {
	at := sdk.Position{Incarnation: 1, Shard: 2, Lineage: 3, Offset: 4}
	for headers, want := range map[string]sdk.FeedSource{
		"incarnation=1 shard=2 lineage=3 offset=4":                    {Stream: "n/s", Position: at},
		"incarnation=1 shard=2 lineage=3 offset=4 key=k omitted=size": {Stream: "n/s", Position: at, Key: []byte("k"), Omitted: true},
		"incarnation=1 shard=4294967296 lineage=3 offset=4":           {},
		"incarnation=1 shard=2 lineage=3 key=k":                       {},
	} {
		r := sdk.Record{Key: []byte("n/s")}
		for header := range strings.FieldsSeq(headers) {
			name, value, _ := strings.Cut(header, "=")
			r.Headers = append(r.Headers, sdk.Header{Key: "varve-source-" + name, Value: []byte(value)})
		}
		if got, ok := r.Source(); ok != (want.Stream != "") || !reflect.DeepEqual(got, want) {
			t.Errorf("the source of %q = %+v, %t; want %+v", headers, got, ok, want)
		}
	}
}

// dialHandler returns a client of a server that consists of a handler.
func dialHandler(t *testing.T, h http.Handler) *sdk.Client {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	c, err := sdk.Dial(server.URL, sdk.Options{HTTPClient: server.Client()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
