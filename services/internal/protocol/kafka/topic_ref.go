package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file finds the topics of requests that have ids instead of names (KIP-516).
//
// The first half of an id is a hash of the name, so a cached name is never out of date. The second half is the
// incarnation. An operation gets both: it authorizes the name, and fails if another incarnation has that name.

const (
	// The server remembers up to maxTopicNames names, each for topicNameTTL after its last use.
	maxTopicNames, topicNameTTL = 200_000, 24 * time.Hour
	// unknownIDPause holds back a client whose id was searched in vain, because a search reads all topics.
	unknownIDPause = 100 * time.Millisecond
)

var errTopicIDGone = meta.Errorf(meta.ErrDeleted, "no topic has this id")

// nameHash is the part of a topic's id that stands for its name, within a namespace.
type nameHash struct {
	namespace string
	hash      [8]byte
}

// topicRef is a topic that a request refers to.
type topicRef struct {
	byID        bool
	id          [16]byte
	name        meta.StreamName
	incarnation meta.Incarnation // Zero means the one that has the name now.
	err         error            // Why the request cannot use the topic.
}

func (t *topicRef) stream() (ref api.StreamRef) {
	if t.err == nil { // A name of any length must not be copied for each partition.
		ref.Name = t.name.String()
	}
	if t.byID {
		ref.Incarnation = &t.incarnation
	}
	return ref
}

// lane returns a key that is the same for a topic's name and for its id, also while the id cannot be resolved.
func (t *topicRef) lane() string {
	id := t.id
	if !t.byID && t.err == nil {
		id = topicID(t.name, 0)
	}
	return string(id[:8])
}

// code corrects the code of a partition's error for a request with ids.
func (t *topicRef) code(code int16, err error) int16 {
	if t.byID && code == CodeUnknownTopicOrPartition && (errors.Is(err, meta.ErrDeleted) || api.Classify(err).Class == api.ClassDeleted) {
		return CodeUnknownTopicID
	}
	return code
}

// topicKey returns whichever of a topic's name and id a request has, as a key for maps.
func topicKey(name string, id [16]byte) string {
	if name != "" {
		return name
	}
	return string(id[:])
}

// resolveTopics returns the topic of each element of a request.
func resolveTopics[T any](ctx context.Context, c *call, elements []T, byID bool, key func(*T) (string, [16]byte)) []topicRef {
	topics := make([]topicRef, len(elements))
	for i := range elements {
		if name, id := key(&elements[i]); byID {
			topics[i] = topicRef{byID: true, id: id, incarnation: meta.Incarnation(binary.BigEndian.Uint64(id[8:]))}
		} else {
			topics[i].name, topics[i].err = c.streamName(name)
		}
	}
	if byID && len(topics) > 0 {
		c.conn.server.nameTopics(ctx, c, topics)
	}
	return topics
}

// nameTopics sets the name or the error of topics that have an id. Anyone can compute an id, so a topic that
// the caller may not describe is treated exactly like one that does not exist.
func (s *Server) nameTopics(ctx context.Context, c *call, topics []topicRef) {
	allows, err := s.api.Authority().Rights(ctx, c.caller.Principal)
	visible := func(name meta.StreamName) bool {
		return err == nil && allows(access.Action{Verb: access.Describe, Namespace: name.Namespace, Stream: name.Name})
	}
	missing := map[[8]byte][]*topicRef{}
	for i := range topics {
		t, hash := &topics[i], [8]byte(topics[i].id[:8])
		if t.incarnation == 0 {
			t.err = errTopicIDGone
		} else if name, ok := s.names.Keep(nameHash{c.namespace, hash}); ok && visible(name) {
			t.name = name
		} else {
			missing[hash] = append(missing[hash], t)
		}
	}
	if len(missing) > 0 && err == nil {
		err = s.searchNames(ctx, c, missing, visible)
	}
	for _, unnamed := range missing {
		c.slowDown(unknownIDPause)
		for _, t := range unnamed {
			t.err = cmp.Or(err, errTopicIDGone)
		}
	}
}

// searchNames names missing topics and removes them from the map. It begins with the streams that this broker
// holds, which it serves also while the catalog is unreachable.
func (s *Server) searchNames(ctx context.Context, c *call, missing map[[8]byte][]*topicRef, visible func(meta.StreamName) bool) error {
	note := func(name meta.StreamName) {
		if hash := s.rememberName(name); missing[hash] != nil && visible(name) {
			for _, t := range missing[hash] {
				t.name = name
			}
			delete(missing, hash)
		}
	}
	for _, name := range s.api.HeldNames() {
		if name.Namespace == c.namespace && isTopic(name) {
			note(name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	err := s.listing.Acquire(ctx, 1)
	if err == nil {
		defer s.listing.Release(1)
		err = s.api.EachFlatName(ctx, c.namespace, note)
	}
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "the topic with this id cannot be looked up now: %v", err)
	}
	return nil
}

// rememberName caches a topic's name, and returns its hash.
func (s *Server) rememberName(name meta.StreamName) [8]byte {
	id := topicID(name, 0)
	s.names.Put(nameHash{name.Namespace, [8]byte(id[:8])}, name)
	return [8]byte(id[:8])
}
