package connect

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

// This file converts the values that several services share. A function whose name ends in In
// decodes, and one whose name ends in Out encodes.

// streamRequest is a message that names a stream.
type streamRequest interface{ GetStream() string }

func streamRefIn(r streamRequest, incarnation *uint64) api.StreamRef {
	return api.StreamRef{Name: r.GetStream(), Incarnation: (*meta.Incarnation)(incarnation)}
}

// shardRequest is a message that names a shard.
type shardRequest interface {
	streamRequest
	GetShard() uint32
}

func shardRefIn(r shardRequest, incarnation *uint64) api.ShardRef {
	return api.ShardRef{Stream: streamRefIn(r, incarnation), Shard: r.GetShard()}
}

func timeOut(m meta.Micros) *timestamppb.Timestamp { return timestamppb.New(m.Time()) }

// timeIn returns zero for an absent time.
func timeIn(t *timestamppb.Timestamp) meta.Micros {
	if t == nil {
		return 0
	}
	return meta.MicrosOf(t.AsTime())
}

// durationIn returns nil for an absent duration.
func durationIn(field string, d *durationpb.Duration) (*time.Duration, error) {
	if d == nil {
		return nil, nil
	}
	if err := d.CheckValid(); err != nil {
		return nil, meta.Invalidf("%s: %w", field, err)
	}
	return new(d.AsDuration()), nil
}

func memberOut(m meta.Member) *varvev1.ShardMember {
	return &varvev1.ShardMember{Broker: string(m.Broker), Storage: m.Storage.String()}
}

func memberIn(m *varvev1.ShardMember) meta.Member {
	storage, _ := meta.ParseStorageID(m.GetStorage()) // A malformed id matches no member.
	return meta.Member{Broker: meta.BrokerID(m.GetBroker()), Storage: storage}
}

func faultOut(f adminapi.Fault) *varvev1.MissingCopy {
	return &varvev1.MissingCopy{Member: memberOut(f.Member), Reason: f.Reason}
}

func faultIn(m *varvev1.MissingCopy) adminapi.Fault {
	return adminapi.Fault{Member: memberIn(m.GetMember()), Reason: m.GetReason()}
}

func brokerIDsIn(ids []string) []meta.BrokerID {
	return each(ids, func(id string) meta.BrokerID { return meta.BrokerID(id) })
}

func brokerIDsOut(ids []meta.BrokerID) []string {
	return each(ids, func(id meta.BrokerID) string { return string(id) })
}

// each converts the elements of a list. It returns nil for an empty list.
func each[From, To any](list []From, convert func(From) To) []To {
	if len(list) == 0 {
		return nil
	}
	out := make([]To, len(list))
	for i, v := range list {
		out[i] = convert(v)
	}
	return out
}
