package durable

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// fakeServer keeps streams in memory. It returns one record for each read, so that a reader needs several requests.
type fakeServer struct {
	mu      sync.Mutex
	streams map[string][][]byte
	// failFirst makes the first attempt of each append fail after its record is stored.
	failFirst bool
	// neverUpToDate leaves open whether more records follow, as a follower may.
	neverUpToDate bool
}

func (f *fakeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	records := f.streams[r.URL.Path]
	switch r.Method {
	case http.MethodPost:
		if r.Header.Get("Producer-Seq") != strconv.Itoa(len(records)) {
			return // It is a duplicate.
		}
		record, err := io.ReadAll(r.Body)
		f.streams[r.URL.Path] = append(records, record)
		if err != nil || f.failFirst {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	case http.MethodGet:
		first, _ := strconv.Atoi(r.URL.Query().Get("offset")) // A wrong offset fails the reader's check.
		first = max(first, 0)
		next := min(first+1, len(records))
		w.Header().Set("Stream-Next-Offset", strconv.Itoa(next))
		w.Header().Set("Stream-Up-To-Date", strconv.FormatBool(next == len(records) && !f.neverUpToDate))
		_, _ = w.Write(slices.Concat(records[first:next]...))
	}
}

// fill writes three records to each of two streams, on a leader and a node that redirects to it.
func fill(t *testing.T, f *fakeServer) *Streams {
	t.Helper()
	f.streams = map[string][][]byte{}
	leader := httptest.NewServer(f)
	t.Cleanup(leader.Close)
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, leader.URL+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	}))
	t.Cleanup(follower.Close)
	s := NewStreams(Endpoint{Nodes: []string{leader.Listener.Addr().String(), follower.Listener.Addr().String()}}, "s", 2)
	if err := s.Create(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Fill(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyTheAcknowledgedRecordsPassTheCheck(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(own, other [][]byte) [][]byte
		want   string // A part of the error, or empty.
	}{
		{"all records", func(own, _ [][]byte) [][]byte { return own }, ""},
		{"the first is lost", func(own, _ [][]byte) [][]byte { return own[1:] }, "differ"},
		{"the last is lost", func(own, _ [][]byte) [][]byte { return own[:2] }, "1 acknowledged records are missing"},
		{"stored again at the end", func(own, _ [][]byte) [][]byte { return append(own, own[2]) }, "differ"},
		{"swapped", func(own, _ [][]byte) [][]byte { return [][]byte{own[1], own[0], own[2]} }, "differ"},
		{"those of another stream", func(_, other [][]byte) [][]byte { return other }, "differ"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := &fakeServer{}
			s := fill(t, f)
			f.mu.Lock()
			f.streams["/s-0"] = test.change(f.streams["/s-0"], f.streams["/s-1"])
			f.mu.Unlock()
			readers, err := s.NewReaders(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer readers.Close()
			readers.lagLimit = 0
			readers.confirmEnd = true
			err = readers.ReadAll(t.Context())
			if err == nil {
				if test.want != "" {
					t.Errorf("the check passed, want an error with %q", test.want)
				}
				return
			}
			if test.want == "" || !strings.Contains(err.Error(), test.want) {
				t.Errorf("error = %v, want %q", err, test.want)
			}
		})
	}
}

func TestAMeasuredReadStopsAtTheLastRecord(t *testing.T) {
	readers, err := fill(t, &fakeServer{neverUpToDate: true}).NewReaders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer readers.Close()
	if err := readers.ReadAll(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAFailedAppendIsRepeatedAndCounted(t *testing.T) {
	s := fill(t, &fakeServer{failFirst: true})
	if s.Acknowledged() != 6 || s.Retries() != 6 {
		t.Errorf("%d records with %d retries, want 6 with 6", s.Acknowledged(), s.Retries())
	}
	if err := s.Verify(t.Context()); err != nil {
		t.Error(err)
	}
}
