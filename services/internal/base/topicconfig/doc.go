// Package topicconfig translates between the configs of a Kafka topic and the settings of its stream.
// It does no I/O and has no lock.
//
// The stream stores both. The settings say what is in effect, and other protocols can change
// them. The stored configs add what the settings cannot express: a config without a setting, a
// value that was rounded, or a retention that the cleanup policy leaves unused.
//
// # Invariants
//
//   - A stored config counts only while it agrees with the settings.
//   - A value outside the range of its setting is rounded towards keeping records for longer.
package topicconfig
