package catalog

import (
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	maxContentType = 256
	// maxDeadline is the end of the year 9999, the last time that RFC 3339 can express.
	maxDeadline meta.Micros = 253402300800e6 - 1
)

// Expires reports whether a stream with these settings deletes itself.
func (c StreamConfig) Expires() bool { return c.TTL != 0 || c.ExpiresAt != 0 }

// hasHTTPSettings reports whether c has a content type, an expiry or the mark of a closed stream.
func (c StreamConfig) hasHTTPSettings() bool { return c.ContentType != "" || c.Expires() || c.Closed }

// keepHTTPSettings returns c with the fields of old that an update cannot change.
func (c StreamConfig) keepHTTPSettings(old StreamConfig) StreamConfig {
	c.ContentType, c.TTL, c.ExpiresAt, c.Closed = old.ContentType, old.TTL, old.ExpiresAt, old.Closed
	return c
}

func (c StreamConfig) validateHTTP() error {
	switch {
	case len(c.ContentType) > maxContentType || strings.ContainsFunc(c.ContentType, func(r rune) bool { return r < ' ' || r > '~' }):
		return invalidSetting("content_type", "is not valid: use at most %d printable ASCII characters", maxContentType)
	case c.TTL != 0 && c.ExpiresAt != 0:
		return meta.Invalidf("a stream cannot have both a TTL and a time of expiry: set one of them")
	case c.ExpiresAt < 0 || c.ExpiresAt > maxDeadline:
		return meta.Invalidf("the time of expiry is out of range: use the years 1970 to 9999")
	}
	return checkTTL("ttl", c.TTL)
}

func checkTTL(field string, ttl time.Duration) error {
	return quantity{formatAge, "short", "long"}.check(field, int64(ttl), int64(time.Millisecond), int64(100*365*day))
}

// ttlIn returns the TTL of a new stream in a namespace. A stream that inherits no retention by age inherits no TTL
// either, nor does one under Kafka's rules. A copy keeps the settings of its original.
func (w CreateStream) ttlIn(ns NamespaceConfig) time.Duration {
	if w.NoTTL || w.Filling || w.Config.Expires() || w.Config.Compact || w.Config.UnlimitedAge || w.Config.KafkaRules {
		return w.Config.TTL
	}
	return ns.DefaultTTL
}
