package console

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"strings"
	"testing"
)

// send serves one request. The routes that the console leaves to the API answer with 418.
func send(method, target string, headers ...string) *httptest.ResponseRecorder {
	mux := http.NewServeMux()
	Register(mux)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
	r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	mux.ServeHTTP(w, r)
	return w
}

// files returns the content of each embedded file by the path of its URL.
func files(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := fs.WalkDir(assets, "assets", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := assets.ReadFile(name)
		if name == "assets/index.html" {
			out["/"] = string(content)
		} else {
			out[prefix+strings.TrimPrefix(name, "assets/")] = string(content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestRoutes(t *testing.T) {
	for _, c := range []struct {
		method, target string
		want           int
	}{
		{"GET", "/", http.StatusOK},
		{"HEAD", "/", http.StatusOK},
		{"GET", "/console/", http.StatusFound},
		{"GET", "/console/index.html", http.StatusFound},
		{"GET", "/console/lib", http.StatusNotFound},
		{"GET", "/console/lib/", http.StatusNotFound},
		{"GET", "/console/missing.js", http.StatusNotFound},
		{"GET", "/console/lib%2F..%2Fapp.js", http.StatusNotFound},
		{"POST", "/", http.StatusTeapot},
		{"GET", "/healthz", http.StatusTeapot},
		{"GET", "/app.js", http.StatusTeapot},
		{"POST", "/varve.v1.StreamService/Read", http.StatusTeapot},
	} {
		if got := send(c.method, c.target).Code; got != c.want {
			t.Errorf("%s %s: status %d, want %d", c.method, c.target, got, c.want)
		}
	}
}

func TestEveryFileIsServedUnderThePolicyAndRevalidated(t *testing.T) {
	for target, content := range files(t) {
		w := send("GET", target)
		if w.Code != http.StatusOK || w.Body.String() != content {
			t.Errorf("GET %s: status %d and %d bytes, want 200 and the file's %d bytes", target, w.Code, w.Body.Len(), len(content))
		}
		got := w.Header().Get("Content-Security-Policy")
		for _, directive := range []string{"default-src 'none';", "script-src 'self';", "style-src 'self';", "frame-ancestors 'none';", "require-trusted-types-for 'script';"} {
			if !strings.Contains(got, directive) {
				t.Errorf("GET %s: policy %q, want it to contain %q", target, got, directive)
			}
		}
		if code := send("GET", target, "If-None-Match", w.Header().Get("ETag")).Code; code != http.StatusNotModified {
			t.Errorf("GET %s with its ETag: status %d, want 304", target, code)
		}
		if code := send("GET", target, "If-None-Match", send("GET", "/console/icon.svg").Header().Get("ETag")).Code; code != http.StatusOK && target != "/console/icon.svg" {
			t.Errorf("GET %s with the ETag of other content: status %d, want 200", target, code)
		}
	}
}

// There is no bundler that would notice a missing module.
func TestEveryReferenceNamesAnEmbeddedFile(t *testing.T) {
	reference := regexp.MustCompile(`(?m)(?:^import [^"]*|^\} from |\bimport\(|\bsrc=|\bhref=)"([^"]+)"`)
	all, found := files(t), 0
	for target, content := range all {
		for _, m := range reference.FindAllStringSubmatch(content, -1) {
			found++
			if _, ok := all[path.Join(path.Dir(target), m[1])]; !ok {
				t.Errorf("%s refers to %q, which is not embedded", target, m[1])
			}
		}
	}
	if found < len(all)-1 {
		t.Errorf("found %d references to %d files, want at least one to each file but the page", found, len(all))
	}
}

// Not every browser enforces Trusted Types.
func TestNoModuleTurnsTextIntoMarkupOrCode(t *testing.T) {
	sink := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|HTMLUnsafe|DOMParser|createContextualFragment|srcdoc|document\.write|\beval\(|new Function`)
	for target, content := range files(t) {
		if use := sink.FindString(content); use != "" {
			t.Errorf("%s uses %s, want only the functions of lib/dom.js", target, use)
		}
	}
}
