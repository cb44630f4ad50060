package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
)

// logDirName is the name of a broker's only directory. Tenants are not shown its real path.
const logDirName = "/varve"

// describeLogDirs lists the partitions for which Metadata names this broker as a replica. A size
// includes the records in the bucket. It wakes no shard.
func (s *Server) describeLogDirs(ctx context.Context, c *call, r *kmsg.DescribeLogDirsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	response, dir := kmsg.NewPtrDescribeLogDirsResponse(), kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = logDirName
	wanted, err := s.logDirTopics(ctx, c, r.Topics)
	topics, errs := make([]kmsg.DescribeLogDirsResponseDirTopic, len(wanted)), make([]error, len(wanted))
	c.administer(len(wanted), func(i int) { topics[i], errs[i] = s.measureTopic(ctx, c, wanted[i]) })
	if err = cmp.Or(err, cmp.Or(errs...)); err == nil {
		dir.Topics = slices.DeleteFunc(topics, func(t kmsg.DescribeLogDirsResponseDirTopic) bool { return len(t.Partitions) == 0 })
	} else if c.code(err, nil) == CodeTopicAuthorizationFailed {
		response.ErrorCode = CodeClusterAuthorizationFailed // Before version 3, having no directory says so.
		return response
	} else {
		dir.ErrorCode = CodeKafkaStorageError
	}
	response.Dirs = append(response.Dirs, dir)
	return response
}

// logDirTopics returns each requested topic once, with its partitions in order. Nil requests all.
func (s *Server) logDirTopics(ctx context.Context, c *call, requested []kmsg.DescribeLogDirsRequestTopic) (topics []kmsg.DescribeLogDirsRequestTopic, _ error) {
	if requested != nil {
		partitions := map[string][]int32{}
		for _, t := range requested {
			partitions[t.Topic] = append(partitions[t.Topic], t.Partitions...)
		}
		for _, name := range slices.Sorted(maps.Keys(partitions)) {
			slices.Sort(partitions[name])
			topics = append(topics, kmsg.DescribeLogDirsRequestTopic{Topic: name, Partitions: slices.Compact(partitions[name])})
		}
		return topics, nil
	}
	rows, err := s.api.Streams.ListFlat(ctx, c.caller, c.namespace, maxListedPartitions)
	if err != nil {
		return nil, err
	}
	count := 0
	for _, row := range rows {
		t := kmsg.DescribeLogDirsRequestTopic{Topic: row.Name.Name, Partitions: make([]int32, row.Shards)}
		for n := range t.Partitions {
			t.Partitions[n] = int32(n)
		}
		topics, count = append(topics, t), count+len(t.Partitions)
	}
	if err := c.grow(int64(count) * listedPartitionBytes); err != nil {
		return nil, err
	}
	return topics, nil
}

// measureTopic returns the sizes of the wanted partitions that this broker has. It leaves out
// those that do not exist, and those whose size is not known now.
func (s *Server) measureTopic(ctx context.Context, c *call, wanted kmsg.DescribeLogDirsRequestTopic) (kmsg.DescribeLogDirsResponseDirTopic, error) {
	out := kmsg.DescribeLogDirsResponseDirTopic{Topic: wanted.Topic}
	ref, err := c.stream(wanted.Topic)
	if err != nil {
		return out, nil
	}
	at, err := s.api.Streams.Locate(ctx, c.caller, streamapi.LocateStreamRequest{Name: ref.Name})
	here := slices.DeleteFunc(wanted.Partitions, func(n int32) bool {
		return n < 0 || int(n) >= len(at.Shards) || !slices.Contains(at.Shards[n].Replicas, s.api.BrokerID())
	})
	var stats adminapi.StreamStats
	if len(here) > 0 {
		stats, err = s.api.Stats.Get(ctx, c.caller, ref.Name)
	}
	if errors.Is(err, meta.ErrNotFound) {
		return out, nil
	}
	for _, n := range here {
		if int(n) < len(stats.Shards) && stats.Shards[n].HasBytes {
			out.Partitions = append(out.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: n, Size: int64(stats.Shards[n].Bytes)})
		}
	}
	return out, err
}
