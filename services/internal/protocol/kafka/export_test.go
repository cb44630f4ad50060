package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReplaceProduce makes a server that does not serve yet answer Produce with submit.
func (s *Server) ReplaceProduce(submit func(*kmsg.ProduceRequest) func() kmsg.Response) {
	r := pipelined(0, 12, func(_ *Server, _ context.Context, _ *call, r *kmsg.ProduceRequest) func() kmsg.Response {
		return submit(r)
	})
	r.shape = parseShape(shapes[kmsg.Produce])
	s.routes[kmsg.Produce] = &r
}

// Memory returns the bytes that requests hold.
func (s *Server) Memory() int64 { return s.memory.Load() }

// ObserveFetch makes a server that does not serve yet show each Fetch to observe.
func (s *Server) ObserveFetch(observe func(*kmsg.FetchRequest)) {
	s.routes[kmsg.Fetch].run = func(s *Server, ctx context.Context, c *call, r kmsg.Request) kmsg.Response {
		observe(r.(*kmsg.FetchRequest))
		return s.fetch(ctx, c, r.(*kmsg.FetchRequest))
	}
}
