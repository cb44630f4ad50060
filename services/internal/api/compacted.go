package api

import (
	"cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
)

// Views is [batch.Codec.Views] within the bound.
func (c *batchCodec) Views(data []byte, each func(*batch.View) bool) error {
	if c.enter(data) {
		defer c.leave()
	}
	return c.Codec.Views(data, each)
}

// requireKeys refuses a batch for a compacted stream if one of its records has no key.
func (s Records) requireKeys(t *target, data []byte) error {
	if !t.Config.Compact {
		return nil
	}
	var keyless error
	index := 0
	err := s.codec.Views(data, func(r *batch.View) bool {
		if r.Key == nil {
			keyless = meta.Invalidf("record %d has no key: stream %s is compacted, so every record needs one", index, t.Name)
		}
		index++
		return keyless == nil
	})
	return cmp.Or(err, keyless)
}
