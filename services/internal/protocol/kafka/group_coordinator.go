package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/base/groupid"
)

// The kinds of key in FindCoordinator.
const (
	groupKey       = 0
	transactionKey = 1
)

// maxCoordinatorMessages is the number of keys that get a message with their error. A key can be
// far shorter than a message.
const maxCoordinatorMessages = 100

func (s *Server) findCoordinator(ctx context.Context, c *call, r *kmsg.FindCoordinatorRequest) kmsg.Response {
	keys := r.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{r.CoordinatorKey}
	}
	var found []groupapi.Coordinator
	var err error
	switch r.CoordinatorType {
	case groupKey:
		names := make([]string, len(keys))
		for i, key := range keys {
			names[i] = groupid.Name(key)
		}
		found, err = s.api.Classic.Locate(ctx, c.caller, c.namespace, names)
	case transactionKey:
		var leader meta.BrokerID
		leader, err = s.api.Transactions.Locate(ctx, c.caller, c.namespace)
		found = slices.Repeat([]groupapi.Coordinator{{Broker: leader}}, len(keys))
		if code := c.transactionCode(err, true); code == CodeTransactionalIDAuthorizationFailed {
			err = refuse(code, "%v", err)
		}
	default:
		err = refuse(CodeInvalidRequest, "Varve has coordinators only for consumer groups and transactions, and not for key type %d", r.CoordinatorType)
	}
	out := &kmsg.FindCoordinatorResponse{}
	for i, key := range keys {
		answer, failure := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}, err
		if failure == nil {
			failure = found[i].Err
		}
		if failure == nil {
			if e, ok := s.endpoint(found[i].Broker); ok {
				answer.NodeID, answer.Host, answer.Port = e.id, e.host, e.port
			} else {
				failure = meta.Errorf(meta.ErrUnavailable, "broker %s is the coordinator, but it is down or has no --kafka-listen", found[i].Broker)
			}
		}
		switch answer.ErrorCode = c.groupCode(failure); answer.ErrorCode {
		case CodeNotCoordinator, CodeCoordinatorLoadInProgress, CodeGroupIDNotFound:
			answer.ErrorCode = CodeCoordinatorNotAvailable
		}
		if i < maxCoordinatorMessages {
			answer.ErrorMessage = message(failure)
		}
		out.Coordinators = append(out.Coordinators, answer)
	}
	if r.Version < 4 {
		a := out.Coordinators[0]
		out.ErrorCode, out.ErrorMessage, out.NodeID, out.Host, out.Port = a.ErrorCode, a.ErrorMessage, a.NodeID, a.Host, a.Port
	}
	return out
}
