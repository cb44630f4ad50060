package kafka

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// initProducerID gives a producer a new id or epoch. Ids are 63 random bits, as those of the SDK,
// so they need no catalog and do not repeat after a restore. An id grants no right.
func (s *Server) initProducerID(ctx context.Context, c *call, r *kmsg.InitProducerIDRequest) kmsg.Response {
	var err error
	switch {
	case r.TransactionalID != nil && *r.TransactionalID == "":
		err = refuse(CodeInvalidRequest, "the transactional id is empty: send null for none")
	case r.Version >= 3 && (r.ProducerID == -1) != (r.ProducerEpoch == -1):
		err = refuse(CodeInvalidRequest, "producer id %d with epoch %d is not valid: send both or neither", r.ProducerID, r.ProducerEpoch)
	case r.TransactionalID != nil:
		var p transactionapi.TransactionProducer
		p, err = s.api.Transactions.Init(ctx, c.caller.WithoutForwarding(), transactionapi.InitRequest{
			TransactionProducer: c.producer(*r.TransactionalID, r.ProducerID, r.ProducerEpoch), Renew: r.Version >= 3 && r.ProducerID != -1,
			TransactionSettings: transactionapi.TransactionSettings{Timeout: time.Duration(r.TransactionTimeoutMillis) * time.Millisecond},
		})
		if err == nil {
			return &kmsg.InitProducerIDResponse{ProducerID: p.ID, ProducerEpoch: p.Epoch}
		}
	default:
		return &kmsg.InitProducerIDResponse{ProducerID: rand.Int64()}
	}
	return &kmsg.InitProducerIDResponse{ErrorCode: c.transactionCode(err, r.Version >= 4), ProducerID: -1, ProducerEpoch: -1}
}
