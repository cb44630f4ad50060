package connect

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

func TestFullShardIsRecognizedAcrossBrokers(t *testing.T) {
	for err, want := range map[error]bool{
		meta.Errorf(groupapi.ErrGroupsFull, "other words"):                    true,
		meta.Errorf(meta.ErrExhausted, "shard 0: %v", groupapi.ErrGroupsFull): false,
		meta.Errorf(meta.ErrExhausted, "the disk is full"):                    false,
		meta.Invalidf("bad name %q", groupapi.ErrGroupsFull.Error()):          false,
	} {
		for hops := 1; hops <= 2; hops++ {
			f := api.Classify(leaderErrorIn(wire(err)))
			if got := errors.Is(f.Details, groupapi.ErrGroupsFull); got != want {
				t.Errorf("%q after %d hops is a full shard = %v, want %v", err, hops, got, want)
			}
			err = &f
		}
	}
}

func TestRefusedSettingIsNamed(t *testing.T) {
	f := api.Classify(leaderErrorIn(wire(fmt.Errorf("stream a: ttl b: %w", catalog.StreamConfig{RetentionAge: 1}.Validate()))))
	if got := failureOut(f).GetSetting(); got != "retention_age" {
		t.Errorf("setting = %q, want retention_age", got)
	}
}

func TestRefusedPlaintextIsRecognized(t *testing.T) {
	const want = varvev1.Cause_CAUSE_TLS_REQUIRED
	if d, _ := detail(errPlaintext); d.GetCause() != want {
		t.Errorf("cause = %v, want %v", d.GetCause(), want)
	}
	w := httptest.NewRecorder()
	RefusePlaintext(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	if got := w.Header().Get(link.CauseHeader); got != want.String() {
		t.Errorf("cause in the header = %q, want %v", got, want)
	}
}
