package s3

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestTimeComesFromAnyAnswer(t *testing.T) {
	date := time.Date(2031, 5, 6, 7, 8, 9, 0, time.UTC)
	for _, tc := range []struct {
		status int
		dated  bool
	}{{http.StatusOK, true}, {http.StatusNotFound, true}, {http.StatusForbidden, true}, {http.StatusOK, false}, {http.StatusNotFound, false}} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Date"] = nil
			if tc.dated {
				w.Header().Set("Date", date.Format(http.TimeFormat))
			}
			w.WriteHeader(tc.status)
		}))
		b, err := Open(t.Context(), "s3://bucket/p?region=us-east-1&endpoint="+server.URL, Options{AccessKey: "user", SecretKey: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := b.Time(t.Context()); tc.dated && (err != nil || !got.Equal(date)) || !tc.dated && err == nil {
			t.Errorf("Time with %+v = %v, %v; want %v if the answer is dated, else an error", tc, got, err, date)
		}
		server.Close()
		if got, err := b.Time(t.Context()); err == nil {
			t.Errorf("Time without a server = %v, want an error", got)
		}
		_ = b.Close()
	}
}
