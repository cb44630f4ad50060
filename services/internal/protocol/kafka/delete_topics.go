package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

func (s *Server) deleteTopics(ctx context.Context, c *call, r *kmsg.DeleteTopicsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, r.TimeoutMillis)
	defer cancel()
	for i := range r.TopicNames { // Before version 6.
		r.Topics = append(r.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &r.TopicNames[i]})
	}
	type identity struct {
		name string
		id   [16]byte
	}
	topics, repeated := refuseRepeats(r.Topics, func(t kmsg.DeleteTopicsRequestTopic) identity {
		if t.Topic == nil {
			return identity{id: t.TopicID}
		}
		return identity{*t.Topic, t.TopicID}
	})
	response := kmsg.NewPtrDeleteTopicsResponse()
	response.Topics = make([]kmsg.DeleteTopicsResponseTopic, len(topics))
	c.administer(len(topics), func(i int) {
		ctx := access.Separately(ctx)
		out, err, special := &response.Topics[i], repeated[i], adminCodes(CodeInvalidRequest)
		out.Topic, out.TopicID = topics[i].Topic, topics[i].TopicID
		if out.Topic == nil {
			special[api.ClassNotFound], special[api.ClassDeleted] = CodeUnknownTopicID, CodeUnknownTopicID
		}
		if err == nil {
			err = s.deleteTopic(ctx, c, out)
		}
		err = api.Conclude(ctx, "kafka.DeleteTopics", err)
		out.ErrorCode, out.ErrorMessage = c.code(err, special), message(err)
	})
	return response
}

// deleteTopic deletes the topic that has t's name or t's id, and then fills in the other.
func (s *Server) deleteTopic(ctx context.Context, c *call, t *kmsg.DeleteTopicsResponseTopic) error {
	var st api.Stream
	var err error
	switch hasID := t.TopicID != [16]byte{}; {
	case hasID == (t.Topic != nil):
		err = refuse(CodeInvalidRequest, "give either the name or the id of a topic")
	case hasID:
		st, err = s.topicByID(ctx, c, t.TopicID)
	default:
		st, err = s.existingTopic(ctx, c, *t.Topic)
	}
	if api.IsGone(err) { // An earlier request may have deleted it.
		return cmp.Or(s.api.AwaitDeletes(ctx), err)
	}
	if err == nil {
		_, err = s.api.Streams.Delete(ctx, c.caller, streamapi.DeleteStreamRequest{Stream: exactStream(st)})
	}
	if err == nil {
		t.Topic, t.TopicID = new(st.Name.Name), topicID(st.Name, st.Incarnation)
	}
	return err
}
