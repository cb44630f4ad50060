package api

import (
	"fmt"
	"strconv"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
)

// invalidMaxCompactionLag names the setting in the error's detail, so that a client can point to its own flag or field.
func invalidMaxCompactionLag(format string, args ...any) error {
	return &catalog.InvalidSetting{Name: "max_compaction_lag", Problem: fmt.Sprintf(format, args...)}
}

// applyMaxCompactionLag changes that setting, after all others. [StreamConfig.Validate] cannot check it,
// because earlier releases have stored any value.
func (s *StreamSettings) applyMaxCompactionLag(c *StreamConfig) error {
	if s.MaxCompactionLag != nil {
		switch limit := *s.MaxCompactionLag; {
		case limit == 0:
			c.Properties = c.Properties.Without(catalog.MaxCompactionLagProperty)
		case !c.Compact:
			return invalidMaxCompactionLag("applies only to a compacted stream: create one with `varve stream create --compact`")
		case limit < time.Second || limit > 100*365*24*time.Hour:
			return invalidMaxCompactionLag("%s is out of range: use 1s to 100 years", limit)
		default:
			millis := strconv.FormatInt(limit.Milliseconds(), 10)
			c.Properties = c.Properties.With(catalog.MaxCompactionLagProperty, millis)
		}
	}
	if limit := c.MaxCompactionLag(); limit != 0 && limit < c.CompactionLag && (s.MaxCompactionLag != nil || s.CompactionLag != nil) {
		return invalidMaxCompactionLag("%s is shorter than the compaction lag of %s: change one of them",
			unit.Duration(limit), unit.Duration(c.CompactionLag))
	}
	return nil
}
