package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

const (
	// maxListedPartitions bounds the partitions of one list of topics.
	maxListedPartitions = 100_000
	// listedPartitionBytes is the memory that is charged for each partition of such a list.
	listedPartitionBytes = 256
	// maxListings is how many long lists of topics are read at once. The memory of a list can be
	// charged only after it is read.
	maxListings = 4
	// metadataTimeout bounds the reads of the catalog for one request, and metadataReaders is how
	// many run at once.
	metadataTimeout, metadataReaders = 15 * time.Second, 16
)

// metadataCodes turns every temporary failure into the code on which clients ask again.
var metadataCodes = codes{
	api.ClassConflict: CodeLeaderNotAvailable, api.ClassThrottled: CodeLeaderNotAvailable, api.ClassUnavailable: CodeLeaderNotAvailable,
	api.ClassTimeout: CodeLeaderNotAvailable, api.ClassCanceled: CodeLeaderNotAvailable, api.ClassIncompatible: CodeLeaderNotAvailable,
	api.ClassInvalid: CodeInvalidTopic,
}

// metadata describes brokers and topics. It wakes no shard.
//
// Clients know no temporary error of the whole request, and take a topic that a list
// lacks for deleted. A list that cannot be complete therefore closes the connection.
func (s *Server) metadata(ctx context.Context, c *call, r *kmsg.MetadataRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	var topics []locatedTopic
	var err error
	if r.Topics == nil || r.Version == 0 && len(r.Topics) == 0 {
		topics, err = s.locateAll(ctx, c)
	} else {
		topics, err = s.locateEach(ctx, c, r)
	}
	if err != nil {
		c.closeAfter(err)
		return nil
	}
	response, brokers := kmsg.NewPtrMetadataResponse(), s.currentBrokers(ctx)
	response.ClusterID, response.ControllerID = new(s.clusterID()), s.nodeID(s.api.BrokerID())
	for _, b := range brokers {
		response.Brokers = append(response.Brokers, kmsg.MetadataResponseBroker{NodeID: b.id, Host: b.host, Port: b.port, Rack: b.rack})
	}
	if r.IncludeClusterAuthorizedOperations {
		response.AuthorizedOperations = s.authorizedOperations(ctx, c, "")
	}
	var outOfSync map[meta.ShardID][]meta.BrokerID
	if len(topics) > 0 {
		outOfSync = s.api.Monitor().OutOfSync(ctx)
	}
	response.Topics = make([]kmsg.MetadataResponseTopic, len(topics))
	for i, at := range topics {
		topic := kmsg.NewMetadataResponseTopic()
		topic.Topic, topic.TopicID, topic.ErrorCode = at.name, at.id, c.code(at.err, metadataCodes)
		if topic.Topic == nil && r.Version < 12 {
			topic.Topic = new("")
		}
		if r.IncludeTopicAuthorizedOperations && at.err == nil {
			topic.AuthorizedOperations = s.authorizedOperations(ctx, c, *at.name)
		}
		topic.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(at.shards))
		for n, shard := range at.shards {
			topic.Partitions[n] = s.describePartition(int32(n), shard, brokers, outOfSync[shard.ID])
		}
		response.Topics[i] = topic
	}
	return response
}

// locatedTopic is the result for one topic of a Metadata request.
type locatedTopic struct {
	name   *string
	id     [16]byte
	shards []streamapi.ShardLocation
	err    error
}

func newLocatedTopic(at streamapi.StreamLocation) locatedTopic {
	return locatedTopic{name: new(at.Name.Name), id: topicID(at.Name, at.Incarnation), shards: at.Shards}
}

func (s *Server) locateAll(ctx context.Context, c *call) ([]locatedTopic, error) {
	if err := s.listing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.listing.Release(1)
	all, err := s.api.Streams.LocateFlat(ctx, c.caller, c.namespace, maxListedPartitions)
	if err != nil {
		return nil, err
	}
	topics, partitions := make([]locatedTopic, len(all)), 0
	for i, at := range all {
		topics[i], partitions = newLocatedTopic(at), partitions+len(at.Shards)
	}
	return topics, c.grow(int64(partitions) * listedPartitionBytes)
}

// locateEach locates the topics that a request names, each once.
func (s *Server) locateEach(ctx context.Context, c *call, r *kmsg.MetadataRequest) ([]locatedTopic, error) {
	topics := s.requestedTopics(ctx, c, r.Topics)
	if len(topics) > metadataReaders {
		if err := s.listing.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer s.listing.Release(1)
	}
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(metadataReaders)
	var partitions atomic.Int64
	for i := range topics {
		topic := &topics[i]
		if topic.err != nil {
			continue
		}
		readers.Go(func() error {
			c.conn.contain(func() { s.locate(ctx, c, topic, r.Version < 4 || r.AllowAutoTopicCreation) })
			if partitions.Add(int64(len(topic.shards))) > maxListedPartitions {
				return closef(reasonTooLarge, "the response would have more than %d partitions", maxListedPartitions)
			}
			return nil
		})
	}
	if err := readers.Wait(); err != nil {
		return nil, err
	}
	return topics, c.grow(partitions.Load() * listedPartitionBytes)
}

// requestedTopics drops the repeated topics of a request, and finds the names of those that have
// only an id.
func (s *Server) requestedTopics(ctx context.Context, c *call, requested []kmsg.MetadataRequestTopic) (topics []locatedTopic) {
	type key struct {
		name string
		id   [16]byte
	}
	seen := map[key]bool{}
	for _, t := range requested {
		topic, k := locatedTopic{id: t.TopicID}, key{id: t.TopicID}
		if t.Topic != nil && t.TopicID == [16]byte{} {
			topic.name, k.name = t.Topic, *t.Topic
		}
		if seen[k] {
			continue
		}
		if seen[k] = true; topic.name == nil {
			var name meta.StreamName
			if name, _, topic.err = s.findTopicID(ctx, c, t.TopicID); topic.err == nil {
				topic.name = new(name.Name)
			}
		}
		topics = append(topics, topic)
	}
	return topics
}

// locate fills in a topic that has a name.
func (s *Server) locate(ctx context.Context, c *call, topic *locatedTopic, create bool) {
	byID := topic.id != [16]byte{}
	ref, err := c.stream(*topic.name)
	var at streamapi.StreamLocation
	if err == nil {
		at, err = s.api.Streams.Locate(ctx, c.caller, streamapi.LocateStreamRequest{Name: ref.Name, Create: create && !byID})
	}
	switch {
	case err != nil:
		topic.err = err
	case byID && topicID(at.Name, at.Incarnation) != topic.id:
		topic.name, topic.err = nil, errUnknownTopicID
	default:
		*topic = newLocatedTopic(at)
		s.rememberName(at.Name)
	}
}

// describePartition leaves out the replicas on brokers that have never served Kafka clients.
func (s *Server) describePartition(n int32, at streamapi.ShardLocation, live []endpoint, outOfSync []meta.BrokerID) kmsg.MetadataResponseTopicPartition {
	p := kmsg.MetadataResponseTopicPartition{Partition: n, ErrorCode: CodeLeaderNotAvailable, Leader: -1, LeaderEpoch: -1}
	if at.Lineage != 0 { // A leader that is only likely is shown with the last epoch that was granted.
		p.LeaderEpoch = int32(meta.LeaderEpochOf(at.Lineage, at.Epoch))
	}
	for _, name := range at.Replicas {
		id := s.nodeID(name)
		if id < 0 {
			continue
		}
		p.Replicas = append(p.Replicas, id)
		if !slices.ContainsFunc(live, func(e endpoint) bool { return e.id == id }) {
			p.OfflineReplicas = append(p.OfflineReplicas, id)
			continue
		}
		if name == at.Leader || !slices.Contains(outOfSync, name) {
			p.ISR = append(p.ISR, id)
		}
		if name == at.Leader {
			p.ErrorCode, p.Leader = CodeNone, id
		}
	}
	return p
}

// clusterID is the cluster's name without its generation. A restore makes a cluster with a new id.
func (s *Server) clusterID() string {
	id, _, _ := strings.Cut(s.api.ClusterName(), ".")
	return id
}

// describeCluster names this broker as the controller, because every broker administers topics.
func (s *Server) describeCluster(ctx context.Context, c *call, r *kmsg.DescribeClusterRequest) kmsg.Response {
	const brokerEndpoints, controllerEndpoints = 1, 2
	response := kmsg.NewPtrDescribeClusterResponse()
	response.ClusterID, response.EndpointType = s.clusterID(), brokerEndpoints
	if r.Version > 0 && r.EndpointType != brokerEndpoints {
		code := CodeUnsupportedEndpointType
		if r.EndpointType == controllerEndpoints {
			code = CodeMismatchedEndpointType
		}
		err := refuse(code, "this port serves only the endpoints of brokers")
		response.ErrorCode, response.ErrorMessage = c.code(err, nil), message(err)
		return response
	}
	if r.IncludeClusterAuthorizedOperations {
		response.ClusterAuthorizedOperations = s.authorizedOperations(ctx, c, "")
	}
	response.ControllerID = s.nodeID(s.api.BrokerID())
	live := s.currentBrokers(ctx)
	for _, b := range live {
		response.Brokers = append(response.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.id, Host: b.host, Port: b.port, Rack: b.rack})
	}
	for name, b := range *s.known.Load() { // A broker that is down counts as fenced (KIP-1073).
		if r.IncludeFencedBrokers && !slices.ContainsFunc(live, func(e endpoint) bool { return e.name == name }) {
			response.Brokers = append(response.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: b.Number, Host: b.Host, Port: int32(b.Port), IsFenced: true})
		}
	}
	slices.SortFunc(response.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return response
}
