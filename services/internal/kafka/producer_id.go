package kafka

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// errTransactional refuses a request of a transactional producer, with the one code that no client retries.
func errTransactional() error {
	return refuse(CodeTransactionalIDAuthorizationFailed, "Varve does not support transactions: remove transactional.id from the producer's settings")
}

// initProducerID gives an idempotent producer a new id. Ids are 63 random bits, as those of the SDK,
// so they need no catalog and do not repeat after a restore. An id grants no right.
func (*Server) initProducerID(_ context.Context, c *call, r *kmsg.InitProducerIDRequest) kmsg.Response {
	var err error
	switch {
	case r.TransactionalID != nil && *r.TransactionalID == "":
		err = refuse(CodeInvalidRequest, "the transactional id is empty: send null for none")
	case r.TransactionalID != nil:
		err = errTransactional()
	case r.Version >= 3 && (r.ProducerID == -1) != (r.ProducerEpoch == -1):
		err = refuse(CodeInvalidRequest, "producer id %d with epoch %d is not valid: send both or neither", r.ProducerID, r.ProducerEpoch)
	default:
		return &kmsg.InitProducerIDResponse{ProducerID: rand.Int64()}
	}
	return &kmsg.InitProducerIDResponse{ErrorCode: c.code(err, nil), ProducerID: -1, ProducerEpoch: -1}
}
