package model

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// eraseAndLoseCluster deletes or purges a stream, usually in an outage of the bucket, and loses the cluster right
// after the answer. A restore may bring the stream back only if no answer looked like a success.
func (r *run) eraseAndLoseCluster() {
	s := r.pick(isLog)
	if s == nil || r.realTime {
		return
	}
	id := r.snapshot()
	r.awaitDeletes()
	purge, via, outage := r.oneIn(2), r.via(s.name, viaKafka, viaHTTP), !r.oneIn(4)
	if purge {
		via = viaConnect
	}
	r.say("delete %s (%s), purge: %t, without the bucket: %t", s.name, via, purge, outage)
	end := func() {}
	if outage {
		end = r.target.bucketOutage()
	}
	reported := false
	for range oneOf(r, 1, 2) {
		reported = r.eraseOnce(s, purge, via) || reported
	}
	if reported && outage {
		fail("the delete of %s reports success without the bucket", s.name)
	}
	r.target.destroy()
	end()
	r.replaceCluster(restoration{})

	_, reason := try[v1.GetStreamResponse](r, &v1.GetStreamRequest{Stream: s.name}, streamGone...)
	if reported && reason == accepted {
		fail("the restore has brought %s back, whose delete had succeeded", s.name)
	}
	if reported && purge {
		request := &v1.UndeleteStreamRequest{Stream: s.name, Snapshot: id, RequestId: r.unique("id-")}
		expect[v1.UndeleteStreamResponse](r, request, v1.Reason_REASON_NOT_FOUND)
	}
	r.say("repeat the delete")
	try[v1.DeleteStreamResponse](r, &v1.DeleteStreamRequest{Stream: s.name, Whole: purge}, streamGone...)
	if purge {
		r.removePurged(s.name)
	} else {
		r.remove(s)
	}
	r.checkAll()
}

// eraseOnce makes one attempt, and reports whether a client would take the answer for a success.
func (r *run) eraseOnce(s *stream, purge bool, via protocol) bool {
	ctx, cancel := context.WithTimeout(context.Background(), attemptLimit)
	defer cancel()
	b := oneOf(r, r.target.brokers()...)
	switch via {
	case viaKafka:
		conn, err := r.target.dial(ctx, "tcp", b.kafka)
		must(err)
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		answer, err := (&nodetest.KafkaConn{Conn: conn}).Do(&kmsg.DeleteTopicsRequest{Version: 4, TopicNames: []string{s.topic()}})
		if err != nil {
			return false
		}
		code := answer.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
		return code == 0 || code == kafka.CodeUnknownTopicOrPartition
	case viaHTTP:
		response, _, err := b.Do(ctx, http.MethodDelete, "/v1/stream/"+s.name, nil, nil)
		if err != nil {
			return false
		}
		return response.StatusCode == http.StatusNoContent || response.StatusCode == http.StatusNotFound
	}
	_, err := attempt[v1.DeleteStreamResponse](ctx, r, b, &v1.DeleteStreamRequest{Stream: s.name, Whole: purge})
	return err == nil || slices.Contains(streamGone, nodetest.Detail(err).GetReason())
}

func TestReportedDeleteNeverReturns(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		for range 5 {
			r.write(r.createIn("default", false), 0, viaConnect, false)
			r.eraseAndLoseCluster()
		}
	}))
}
