package access

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestFailedLoginsCannotCrowdOutOtherAuditLines(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, _ *testBroker, root Principal) {
		var log strings.Builder
		a.audit.server = slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})
		from := Origin{Protocol: "http", Address: "127.0.0.1:1", ForwardedFor: []string{"secret, ::1%secret", "127.0.0.2"}}
		for range auditBurst + 5 {
			_, _, _ = a.Admit(t.Context(), Principal{}, from)
		}
		ctx := a.session(root)
		Audit(ctx, "change", a.Authorize(ctx, root, Action{Verb: Cluster}))
		Audit(ctx, "refusal", a.Authorize(ctx, root, Action{Verb: Peer}))
		time.Sleep(time.Second)
		_, _, _ = a.Admit(t.Context(), Principal{}, from)
		for text, want := range map[string]int{
			"forwarded_for=::1,127.0.0.2": auditBurst + 1, "suppressed=5": 1, "call=change": 1, "call=refusal": 1, "secret": 0,
		} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("the log has %q %d times, want %d", text, got, want)
			}
		}
	})
}
