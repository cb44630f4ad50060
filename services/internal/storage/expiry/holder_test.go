package expiry

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestAStreamIsKeptWhileItsHoldersDoNotAnswer(t *testing.T) {
	for _, kind := range []string{"TTL", "time of expiry"} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				config := catalog.StreamConfig{TTL: time.Minute}
				if kind != "TTL" {
					config = in(time.Minute)
				}
				var answers atomic.Bool
				s, row := w.broker(0), w.create("s", config)
				s.opts.Holder = func(ctx context.Context, _ *catalog.StreamRow) (catalog.Holder, error) {
					if !answers.Load() {
						<-ctx.Done()
					}
					return catalog.Holder{}, ctx.Err()
				}
				for range 3 {
					if err := s.Check(t.Context(), row); err != nil {
						t.Fatalf("Check = %v, want the stream to be kept", err)
					}
					time.Sleep(2 * time.Minute)
				}
				answers.Store(true)
				if err := s.Check(t.Context(), row); !errors.Is(err, meta.ErrDeleted) {
					t.Errorf("Check = %v once nothing holds the stream, want it deleted", err)
				}
			})
		})
	}
}

func TestOnlyAStreamThatIsKnownToBeHeldOutlivesItsTimeDuringAnOutage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		row := w.create("s", in(time.Minute))
		knowing, other := w.broker(0), w.broker(1)
		knowing.opts.Holder = func(context.Context, *catalog.StreamRow) (catalog.Holder, error) {
			return catalog.Holder{Queue: "workers"}, nil
		}
		time.Sleep(time.Minute)
		if err := knowing.Use(t.Context(), row); err != nil {
			t.Fatalf("Use = %v, want the stream to be kept", err)
		}
		w.down.Store(true)
		for range 10 {
			time.Sleep(20 * time.Second)
			if err := knowing.Use(t.Context(), row); err != nil {
				t.Fatalf("Use during the outage = %v, want the stream to be kept", err)
			}
		}
		if err := other.Use(t.Context(), row); !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("Use on a broker that has not seen the hold = %v, want it unavailable", err)
		}
	})
}
