package witness

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket/s3"
)

// recorder is a store with one object. It records who asked for what, in which region.
type recorder struct {
	mu       sync.Mutex
	scope    *regexp.Regexp
	requests []string
}

func (s *recorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	signed := s.scope.ReplaceAllString(r.Header.Get("Authorization"), "$1 $2")
	s.mu.Lock()
	s.requests = append(s.requests, signed+" "+strings.TrimSuffix(r.URL.Path, "/"))
	s.mu.Unlock()
	w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
	if r.URL.Query().Has("list-type") {
		_, _ = io.WriteString(w, "<ListBucketResult><Name>varve</Name><Contents><Key>p/x</Key><Size>1</Size></Contents></ListBucketResult>")
		return
	}
	_, _ = io.WriteString(w, "x")
}

func TestWitnessFindsTheStoreAsTheServerDoes(t *testing.T) {
	for _, c := range []struct {
		name, env, config string
		want              string // access key, region and the bucket's path
	}{
		{
			name: "environment",
			env:  "AWS_ENDPOINT_URL=ENDPOINT AWS_DEFAULT_REGION=eu-1 AWS_CA_BUNDLE=BUNDLE AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=secret",
			want: "env eu-1 /varve",
		},
		{
			name:   "profile",
			env:    "AWS_PROFILE=varve",
			config: "[profile varve]\nendpoint_url=ENDPOINT\nregion=eu-2\nca_bundle=BUNDLE\naws_access_key_id=profile\naws_secret_access_key=secret\n",
			want:   "profile eu-2 /varve",
		},
		{
			name:   "service section with a path",
			env:    "AWS_CA_BUNDLE=BUNDLE AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=secret",
			config: "[default]\nservices=own\n[services own]\ns3=\n  endpoint_url=ENDPOINT/gateway\n",
			want:   "env us-east-1 /gateway/varve",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			store := &recorder{scope: regexp.MustCompile(`.*Credential=([^/]*)/\d+/([^/]*)/.*`)}
			server := httptest.NewTLSServer(store)
			defer server.Close()
			dir := t.TempDir()
			bundle, config := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "config")
			fill := strings.NewReplacer("=ENDPOINT", "="+server.URL, "=BUNDLE", "="+bundle).Replace
			for path, content := range map[string][]byte{
				bundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
				config: []byte(fill(c.config)),
			} {
				if err := os.WriteFile(path, content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for _, variable := range os.Environ() {
				if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
					t.Setenv(name, "")
				}
			}
			t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
			t.Setenv("AWS_CONFIG_FILE", config)
			t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "none"))
			for variable := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(fill(variable), "=")
				t.Setenv(name, value)
			}

			own, err := s3.Open(t.Context(), "s3://varve/p", s3.Options{})
			if err != nil {
				t.Fatal(err)
			}
			// Signing a URL sends nothing, so a wrong endpoint is noticed before it is contacted.
			if url, err := own.Presign(t.Context(), "x", time.Minute); err != nil || !strings.HasPrefix(url, server.URL+"/") {
				t.Fatalf("the server would contact %s (%v), want %s", url, err, server.URL)
			}
			if _, _, err := own.Load(t.Context(), "x", 1); err != nil {
				t.Fatal(err)
			}
			w, err := Open("s3://varve/p")
			if err != nil {
				t.Fatal(err)
			}
			var got bytes.Buffer
			if err := w.Read(t.Context(), "x", &got); err != nil {
				t.Fatal(err)
			}
			for info, err := range w.List(t.Context(), "") {
				fmt.Fprint(&got, " ", info.Key, " ", err)
			}
			if want := []string{c.want + "/p/x", c.want + "/p/x", c.want}; !slices.Equal(store.requests, want) || got.String() != "x x <nil>" {
				t.Errorf("requests = %q and results = %q, want %q and the object", store.requests, &got, want)
			}
		})
	}
}
