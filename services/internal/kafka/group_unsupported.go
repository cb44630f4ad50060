package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerGroupHeartbeat refuses the group protocol of KIP-848, as a Kafka broker does that has it
// turned off. It is advertised because librdkafka otherwise waits without end and reports nothing.
func (s *Server) consumerGroupHeartbeat(_ context.Context, c *call, _ *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	err := refuse(CodeUnsupportedVersion, "Varve does not support group.protocol=consumer: use group.protocol=classic")
	response := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	response.ErrorCode, response.ErrorMessage = c.code(err, nil), message(err)
	return response
}
