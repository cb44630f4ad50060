package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiVersions lists the APIs. To a request that is too new it lists only itself, and the client
// asks again in a version of that range.
func (s *Server) apiVersions(_ context.Context, _ *call, r *kmsg.ApiVersionsRequest) kmsg.Response {
	response, keys := kmsg.NewPtrApiVersionsResponse(), slices.Sorted(maps.Keys(s.routes))
	if own := s.routes[kmsg.ApiVersions]; r.Version < own.min || r.Version > own.max {
		response.ErrorCode, keys = CodeUnsupportedVersion, []kmsg.Key{kmsg.ApiVersions}
	}
	for _, key := range keys {
		if s.routes[key].hidden {
			continue
		}
		response.ApiKeys = append(response.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: s.routes[key].min, MaxVersion: s.routes[key].max})
	}
	const feature = "transaction.version" // With it, clients follow KIP-890.
	response.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: feature, MinVersion: 1, MaxVersion: 2}}
	response.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: feature, MinVersionLevel: 2, MaxVersionLevel: 2}}
	response.FinalizedFeaturesEpoch = 1
	return response
}
