package etcdkv

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestRepeatedWarningsAreCountedAndErrorsAreAllLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := logger(Options{Log: slog.New(slog.NewTextHandler(&out, nil))}, new(failure))
		for range 10 {
			log.Warn("slow")
			log.Error("broken")
		}
		log.Warn("other")
		log.Warn("slow", zap.String("peer-id", "b"))
		time.Sleep(repeatWindow)
		log.Warn("slow")
		for text, want := range map[string]int{"slow": 5, "broken": 10, "other": 1, "suppressed=7": 1} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("the log has %q %d times, want %d", text, got, want)
			}
		}
	})
}
