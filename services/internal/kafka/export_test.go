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
