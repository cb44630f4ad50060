package kafka

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"strings"
	"sync"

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
	if err != nil {
		return api.StreamRef{}, err // A name of any length must not be copied for each partition.
	}
	return api.StreamRef{Name: name.String()}, nil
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

var errUnknownTopicID = refuse(CodeUnknownTopicID, "no topic has this id")

// topicIndex maps the ids of the topics that a caller may describe to their names.
type topicIndex struct {
	once  sync.Once
	names map[[16]byte]meta.StreamName
	err   error
}

// findTopicID returns the stream that has a topic id. It lists the topics once for each request.
func (s *Server) findTopicID(ctx context.Context, c *call, id [16]byte) (meta.StreamName, meta.Incarnation, error) {
	index := &c.topics
	index.once.Do(func() {
		if index.err = s.listing.Acquire(ctx, 1); index.err != nil {
			return
		}
		defer s.listing.Release(1)
		rows, err := s.api.Streams.ListFlat(ctx, c.caller, c.namespace, maxListedPartitions)
		index.names, index.err = make(map[[16]byte]meta.StreamName, len(rows)), err
		for _, row := range rows {
			index.names[topicID(row.Name, row.Incarnation)] = row.Name
		}
	})
	name, ok := index.names[id]
	if !ok {
		return name, 0, cmp.Or(index.err, errUnknownTopicID)
	}
	return name, meta.Incarnation(binary.BigEndian.Uint64(id[8:])), nil
}

// topicByID is findTopicID for a caller that needs the stream's settings.
func (s *Server) topicByID(ctx context.Context, c *call, id [16]byte) (api.Stream, error) {
	name, incarnation, err := s.findTopicID(ctx, c, id)
	if err != nil {
		return api.Stream{}, err
	}
	st, err := s.api.Streams.Get(ctx, c.caller, name.String())
	if errors.Is(err, meta.ErrNotFound) || err == nil && st.Incarnation != incarnation {
		return api.Stream{}, errUnknownTopicID
	}
	return st, err
}
