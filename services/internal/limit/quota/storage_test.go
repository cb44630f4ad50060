package quota

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta/catalog"
)

func TestStoreWaitsForTheMeasurementThatFollowsADeletion(t *testing.T) {
	synctest.Test(t, storeAfterDeletion)
}

func storeAfterDeletion(t *testing.T) {
	queue := make(chan *Tenant, 1)
	tenant := &Tenant{name: "logs", measure: func(t *Tenant) { queue <- t }}
	tenant.setQuota(catalog.Quota{StoredBytes: 200})
	// measure tries to store 100 bytes before and during a measurement that finds a size.
	measure := func(size uint64) {
		t.Helper()
		if err := tenant.TryStore(100); !errors.Is(err, ErrMeasuring) {
			t.Fatalf("TryStore before the measurement = %v, want %v", err, ErrMeasuring)
		}
		if err := (<-queue).runMeasurement(t.Context(), func(context.Context, string, bool) (Measurement, error) {
			if err := tenant.TryStore(100); !errors.Is(err, ErrMeasuring) {
				t.Errorf("TryStore during the measurement = %v, want %v", err, ErrMeasuring)
			}
			return Measurement{Bytes: size}, nil
		}); err != nil {
			t.Fatal(err)
		}
	}

	measure(150)
	if _, full := errors.AsType[*catalog.QuotaExceeded](tenant.TryStore(100)); !full {
		t.Fatal("a namespace with 150 of 200 bytes accepted 100 more")
	}
	tenant.outdate()
	measure(0)
	if err := tenant.TryStore(100); err != nil {
		t.Errorf("TryStore after the deletion was measured = %v, want nil", err)
	}
}
