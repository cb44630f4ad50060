package front

import (
	"bytes"
	"io"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestRateLimitsBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 1 << 20
		f := &Front{trouble: Trouble{Rate: rate}}
		r := httptest.NewRequest("PUT", "/b/x", bytes.NewReader(make([]byte, 2*rate)))
		w := f.limit(httptest.NewRecorder(), r)
		began := time.Now()
		body, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = w.Write(body)
		}
		if took := time.Since(began).Round(time.Millisecond); err != nil || took != 4*time.Second {
			t.Errorf("2 MiB each way at 1 MiB/s took %v (%v) on the fake clock, want 4s", took, err)
		}
	})
}
