package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeClientQuotas shows the rates of the namespace as those of the default user.
func (s *Server) describeClientQuotas(ctx context.Context, c *call, r *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	quota, err := s.api.Quotas.Limits(ctx, c.caller, c.namespace)
	out := &kmsg.DescribeClientQuotasResponse{
		ErrorCode: c.code(err, clusterCodes()), ErrorMessage: message(err), Entries: []kmsg.DescribeClientQuotasResponseEntry{},
	}
	values := slices.DeleteFunc([]kmsg.DescribeClientQuotasResponseEntryValue{
		{Key: "producer_byte_rate", Value: float64(quota.BytesIn)}, {Key: "consumer_byte_rate", Value: float64(quota.BytesOut)},
	}, func(v kmsg.DescribeClientQuotasResponseEntryValue) bool { return v.Value == 0 })
	matches := len(r.Components) > 0 || !r.Strict
	for _, component := range r.Components {
		matches = matches && component.EntityType == "user" && component.MatchType != kmsg.QuotasMatchTypeExact
	}
	if matches && len(values) > 0 {
		entity := []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: "user"}}
		out.Entries = append(out.Entries, kmsg.DescribeClientQuotasResponseEntry{Entity: entity, Values: values})
	}
	return out
}
