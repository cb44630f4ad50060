package connect

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/base/cause"
)

func TestFullShardIsRecognizedAcrossBrokersAndReleases(t *testing.T) {
	for err, want := range map[error]bool{
		meta.Errorf(groupapi.ErrGroupsFull, "other words"): true,
		// Release 0.3.0 sends and expects only the text.
		meta.Errorf(meta.ErrExhausted, "shard 0: %v", groupapi.ErrGroupsFull): true,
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
	d := failureOut(f)
	if !cause.IsSetting(d, "retention_age") || cause.IsSetting(d, "ttl") {
		t.Errorf("detail = %v, want the setting retention_age and no other", d)
	}
	if d.Setting = ""; !cause.IsSetting(d, "retention_age") {
		t.Errorf("the setting is not recognized in %v, as release 0.3.0 sends it", d)
	}
}

func TestRefusedPlaintextIsRecognized(t *testing.T) {
	d, _ := detail(errPlaintext)
	old := &varvev1.ErrorDetail{Reason: d.GetReason(), Message: d.GetMessage()}
	if want := varvev1.Cause_CAUSE_TLS_REQUIRED; d.GetCause() != want || cause.Of(old) != want {
		t.Errorf("cause = %v, and %v from the text, want %v", d.GetCause(), cause.Of(old), want)
	}
	w := httptest.NewRecorder()
	RefusePlaintext(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	if !cause.RequiresTLS(w.Result(), "") || !cause.RequiresTLS(&http.Response{StatusCode: w.Code}, w.Body.String()) {
		t.Errorf("response = %v %q, want the header and the text each to show the cause", w.Header(), w.Body)
	}
}
