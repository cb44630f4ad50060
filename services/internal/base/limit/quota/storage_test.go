package quota

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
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

func TestStoreDoesNotWaitForTheRestOfAScan(t *testing.T) {
	queue := make(chan *Tenant, 1)
	tenant := &Tenant{name: "logs", measure: func(t *Tenant) { queue <- t }}
	tenant.setQuota(catalog.Quota{StoredBytes: 200})
	step := func(m Measurement) {
		t.Helper()
		if err := (<-queue).runMeasurement(t.Context(), func(context.Context, string, bool) (Measurement, error) { return m, nil }); err != nil {
			t.Fatal(err)
		}
	}
	if err := tenant.TryStore(100); !errors.Is(err, ErrMeasuring) {
		t.Fatalf("TryStore before the first step = %v, want %v", err, ErrMeasuring)
	}
	step(Measurement{Bytes: 50, Partial: true})
	if err := tenant.TryStore(100); err != nil {
		t.Fatalf("TryStore within the limit after the first step = %v, want nil", err)
	}
	step(Measurement{Bytes: 60, Partial: true})
	if _, throttled := errors.AsType[*meta.Throttled](tenant.TryStore(100)); !throttled {
		t.Fatal("the bytes that were accepted during the scan do not count")
	}
	step(Measurement{Bytes: 150, Partial: true})
	if _, full := errors.AsType[*catalog.QuotaExceeded](tenant.TryStore(100)); !full {
		t.Fatal("a namespace with at least 150 of 200 bytes did not refuse 100 more")
	}
}
