package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiTable lists the APIs that the server decodes.
func apiTable() []route {
	return append([]route{
		// Connections and the cluster.
		serial(0, 4, (*Server).apiVersions),
		serial(0, 1, (*Server).saslHandshake),
		serial(0, 2, (*Server).saslAuthenticate),
		serial(0, 13, (*Server).metadata),
		serial(0, 2, (*Server).describeCluster),

		// Producers.
		pipelined(0, 13, (*Server).produce),
		serial(0, 5, (*Server).initProducerID),
		serial(0, 0, (*Server).describeProducers),

		// Transactions.
		serial(0, 5, (*Server).addPartitionsToTxn),
		serial(0, 4, (*Server).addOffsetsToTxn),
		serial(0, 5, (*Server).txnOffsetCommit),
		serial(0, 5, (*Server).endTxn),
		serial(0, 0, (*Server).describeTransactions),
		serial(0, 2, (*Server).listTransactions),

		// Consumers.
		serial(4, 18, (*Server).fetch),
		serial(1, 11, (*Server).listOffsets),
		serial(2, 4, (*Server).offsetForLeaderEpoch),

		// Groups.
		serial(0, 6, (*Server).findCoordinator),
		serial(0, 9, (*Server).joinGroup),
		serial(0, 5, (*Server).syncGroup),
		serial(0, 4, (*Server).heartbeat),
		serial(0, 5, (*Server).leaveGroup),
		serial(2, 10, (*Server).offsetCommit),
		serial(1, 10, (*Server).offsetFetch),
		serial(0, 0, (*Server).offsetDelete),
		serial(0, 6, (*Server).describeGroups),
		serial(0, 5, (*Server).listGroups),
		serial(0, 2, (*Server).deleteGroups),
		serial(0, 1, (*Server).consumerGroupHeartbeat),
		serial(0, 1, (*Server).consumerGroupDescribe),

		// Administration.
		serial(0, 7, (*Server).createTopics),
		serial(0, 6, (*Server).deleteTopics),
		serial(0, 3, (*Server).createPartitions),
		serial(0, 2, (*Server).deleteRecords),
		serial(0, 4, (*Server).describeConfigs),
		serial(0, 2, (*Server).alterConfigs),
		serial(0, 1, (*Server).incrementalAlterConfigs),
		serial(0, 5, (*Server).describeLogDirs),
		serial(1, 3, (*Server).describeACLs),
		serial(0, 1, (*Server).describeClientQuotas),
		serial(0, 2, (*Server).electLeaders),
		serial(0, 0, (*Server).listPartitionReassignments),
	}, itemizedRefusals()...)
}

// route is an API, the versions of it that are accepted, and its handler.
type route struct {
	key      kmsg.Key
	min, max int16
	shape    []field
	hidden   bool // It is not advertised.
	// Exactly one of run and submit is set.
	run    func(*Server, context.Context, *call, kmsg.Request) kmsg.Response
	submit func(*Server, context.Context, *call, kmsg.Request) func() kmsg.Response
}

// serial returns the route of a handler that runs alone on its connection. The server sets the
// version and the throttle time of the response.
func serial[R kmsg.Request](min, max int16, handler func(*Server, context.Context, *call, R) kmsg.Response) route {
	var request R
	return route{key: kmsg.Key(request.Key()), min: min, max: max, run: func(s *Server, ctx context.Context, c *call, r kmsg.Request) kmsg.Response {
		return handler(s, ctx, c, r.(R))
	}}
}

// pipelined returns the route of a handler that only starts its work. The function that it returns
// waits for the response, or returns nil if none is to be sent. That function is always called,
// once, on another goroutine, while later requests are submitted. The context lasts until it returns.
func pipelined[R kmsg.Request](min, max int16, handler func(*Server, context.Context, *call, R) func() kmsg.Response) route {
	var request R
	return route{key: kmsg.Key(request.Key()), min: min, max: max, submit: func(s *Server, ctx context.Context, c *call, r kmsg.Request) func() kmsg.Response {
		return handler(s, ctx, c, r.(R))
	}}
}
