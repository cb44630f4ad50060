package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
)

// AlterConfigs returns the configs that it does not name to their defaults. This file exempts those with which the
// topic would then keep less.

// retentionConfig is a config that decides how long records stay.
type retentionConfig struct {
	name string
	// shortened reports whether the next effective settings keep less in a way that the config decides.
	shortened func(next, now api.StreamConfig) bool
}

func retentionConfigs() []retentionConfig {
	// An unlimited age or size also lifts an inherited limit on the number of records.
	byAge := func(next, now api.StreamConfig) bool {
		return api.Tighter(next.RetentionAge, now.RetentionAge) || api.Tighter(next.RetentionRecords, now.RetentionRecords)
	}
	bySize := func(next, now api.StreamConfig) bool {
		return api.Tighter(next.RetentionBytes, now.RetentionBytes) || api.Tighter(next.RetentionRecords, now.RetentionRecords)
	}
	return []retentionConfig{
		{"retention.ms", byAge},
		{"retention.bytes", bySize},
		{"min.compaction.lag.ms", func(next, now api.StreamConfig) bool { return next.Compact && next.CompactionLag < now.CompactionLag }},
		{"max.compaction.lag.ms", func(next, now api.StreamConfig) bool {
			return api.Tighter(next.MaxCompactionLag(), now.MaxCompactionLag())
		}},
		{"delete.retention.ms", func(next, now api.StreamConfig) bool {
			return next.Compact && next.DeleteRetention < now.DeleteRetention
		}},
	}
}

func (e *configEdit) names(config string) bool {
	return slices.ContainsFunc(e.changes, func(ch configChange) bool { return ch.name == config })
}

// mayTurnOnDeletion reports whether the edit may add "delete" to the cleanup policy, which is also its default.
func (e *configEdit) mayTurnOnDeletion() bool {
	return slices.ContainsFunc(e.changes, func(ch configChange) bool {
		if ch.name != topicconfig.CleanupPolicy || ch.op == kmsg.IncrementalAlterConfigOpSubtract {
			return false
		}
		return ch.value == nil || ch.op == kmsg.IncrementalAlterConfigOpDelete || slices.Contains(topicconfig.SplitList(*ch.value), "delete")
	})
}

// namesRetention reports whether the edit sets or deletes a config that decides how long records stay.
func (e *configEdit) namesRetention() bool {
	if e.mayTurnOnDeletion() { // The settings of compaction say nothing about the retention that then applies.
		return e.names("retention.ms") || e.names("retention.bytes")
	}
	if e.names(topicconfig.KafkaRules) {
		return true
	}
	return slices.ContainsFunc(retentionConfigs(), func(r retentionConfig) bool { return e.names(r.name) })
}

// applyKeepingRetention is [configEdit.apply], except that it shortens no retention which the edit does not name.
// The stream says what the topic inherits, and c is its current configuration.
func (s *Server) applyKeepingRetention(e *configEdit, st api.Stream, c api.StreamConfig) (api.StreamConfig, error) {
	next, err := e.apply(c)
	if err != nil || !e.replace {
		return next, err
	}
	before, after := s.api.EffectiveWith(st, c), s.api.EffectiveWith(st, next)
	stored := topicconfig.Of(c)
	kept := *e
	kept.changes = slices.Clone(e.changes)
	keep := func(name string) {
		if value, set := stored[name]; set && !kept.names(name) {
			kept.changes = append(kept.changes, configChange{name: name, value: &value})
		}
	}
	for _, r := range retentionConfigs() {
		if !e.names(r.name) && r.shortened(after, before) {
			keep(r.name)
			keep(topicconfig.CleanupPolicy) // One without "delete" keeps all records.
		}
	}
	return kept.apply(c)
}
