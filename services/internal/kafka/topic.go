package kafka

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// isTopic reports whether a stream is visible to Kafka clients.
func isTopic(name meta.StreamName) bool { return !strings.Contains(name.Name, "/") }

// streamName returns the name of a topic's stream. The error maps to INVALID_TOPIC_EXCEPTION.
func (c *call) streamName(topic string) (meta.StreamName, error) {
	name := meta.StreamName{Namespace: c.namespace, Name: topic}
	if err := name.Validate(); err != nil {
		return name, refuse(CodeInvalidTopic, "%v", err)
	}
	if !isTopic(name) {
		return name, refuse(CodeInvalidTopic, `topic name %q is invalid: a stream with "/" in its name is not a topic`, topic)
	}
	return name, nil
}

// stream is streamName in the form that operations take.
func (c *call) stream(topic string) (api.StreamRef, error) {
	name, err := c.streamName(topic)
	return api.StreamRef{Name: name.String()}, err
}

// topicID returns the id of a topic: its incarnation and a hash of its name. The id survives a
// restore, and changes when the topic is created again.
func topicID(name meta.StreamName, incarnation meta.Incarnation) (id [16]byte) {
	hash := sha256.Sum256([]byte(name.String()))
	copy(id[:8], hash[:])
	binary.BigEndian.PutUint64(id[8:], uint64(incarnation))
	// Kafka's tools print ids in base64, and would take a leading "-" for the start of a flag.
	id[0] &= 0x7f
	return id
}
