package api

import "github.com/varve-io/varve/meta/catalog"

// Tighter reports whether a limit of a retention keeps less than another. Zero means no limit.
func Tighter[T ~int64](limit, other T) bool { return limit != 0 && (other == 0 || limit < other) }

// EffectiveWith returns the settings that would apply to a stream with another configuration of its own.
func (s Server) EffectiveWith(st Stream, own StreamConfig) catalog.StreamConfig {
	st.Config = own
	return s.core.Broker.Streams().Effective(st.StreamRow, st.Namespace).Effective
}
