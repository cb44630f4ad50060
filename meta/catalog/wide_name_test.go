package catalog_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestSettingErrorsHaveUnits(t *testing.T) {
	for want, c := range map[string]catalog.StreamConfig{
		"retention_age 1ns is too short: the minimum is 1m":          {RetentionAge: 1},
		"segment_age 31d12h is too long: the maximum is 30d":         {SegmentAge: 756 * time.Hour},
		"max_record_bytes 5MiB is too large: the maximum is 4MiB":    {MaxRecordBytes: 5 << 20},
		"retention_bytes 1000B is too small: the minimum is 1MiB":    {RetentionBytes: 1000},
		"producers_max 1000001 is too large: the maximum is 1000000": {ProducersMax: 1_000_001},
	} {
		if err := c.Validate(); !errors.Is(err, meta.ErrInvalid) || err.Error() != want {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestAFailedDeleteDoesNotAdviseCreating(t *testing.T) {
	c := reopen(t, releasedStore(t), catalog.Options{})
	_, err := c.Streams().Delete(t.Context(), meta.StreamName{Namespace: "n", Name: "s"}, 0)
	for _, err := range []error{err, c.Namespaces().Delete(t.Context(), "n")} {
		if !errors.Is(err, meta.ErrNotFound) || strings.Contains(err.Error(), "create") {
			t.Errorf("error = %v, want not found, without advice to create", err)
		}
	}
}
