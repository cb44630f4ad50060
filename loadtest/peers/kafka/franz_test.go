//go:build kafka && system

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func franzDriver(t *testing.T, bootstrap string) driver {
	readers := map[string]*kgo.Client{}
	t.Cleanup(func() {
		for _, cl := range readers {
			cl.Close()
		}
	})
	seeds := kgo.SeedBrokers(bootstrap)
	join := func(r request) (*member, error) { return franzJoin(seeds, r) }
	return inProcess(t, join, func(ctx context.Context, r request) (response, error) {
		options := []kgo.Opt{seeds}
		switch r.Op {
		case "produce":
			return franzProduce(ctx, seeds, r)
		case "read":
			if readers[r.Member] == nil {
				cl, err := franzClient(r.Login, seeds, kgo.ConsumeTopics(r.Topic))
				if err != nil {
					return response{}, err
				}
				readers[r.Member] = cl
			}
			return franzRead(ctx, readers[r.Member], int(r.Count))
		case "transaction":
			options = append(options, kgo.TransactionalID("payments"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		cl, err := franzClient(r.Login, options...)
		if err != nil {
			return response{}, err
		}
		defer cl.Close()
		if r.Op == "transaction" {
			return response{}, franzTransact(ctx, cl, r)
		}
		return franzAdminister(ctx, kadm.NewClient(cl), r)
	})
}

func franzTransact(ctx context.Context, cl *kgo.Client, r request) (err error) {
	for i := int32(0); i < r.Count && err == nil; i++ {
		value := fmt.Append(nil, i)
		err = errors.Join(cl.BeginTransaction(),
			cl.ProduceSync(ctx, &kgo.Record{Topic: r.Topic, Value: value}, &kgo.Record{Topic: r.Topic, Partition: 1, Value: value}).FirstErr(),
			cl.EndTransaction(ctx, i%2 == 1))
	}
	return err
}

func franzClient(l *login, options ...kgo.Opt) (*kgo.Client, error) {
	if l != nil {
		mechanism := plain.Auth{User: "any", Pass: l.Token}.AsMechanism()
		switch l.Mechanism {
		case "SCRAM-SHA-256":
			mechanism = scram.Auth{User: l.User, Pass: l.Token}.AsSha256Mechanism()
		case "SCRAM-SHA-512":
			mechanism = scram.Auth{User: l.User, Pass: l.Token}.AsSha512Mechanism()
		case "OAUTHBEARER":
			mechanism = oauth.Auth{Token: l.Token}.AsMechanism()
		}
		options = append(options, kgo.DialTLSConfig(l.tls()), kgo.SASL(mechanism))
	}
	return kgo.NewClient(options...)
}

func franzRead(ctx context.Context, cl *kgo.Client, count int) (got response, _ error) {
	for len(got.Records) < count {
		fetches := cl.PollRecords(ctx, count-len(got.Records))
		fetches.EachRecord(func(r *kgo.Record) { got.Records = append(got.Records, fromFranz(r)) })
		if err := fetches.Err(); err != nil {
			return got, err
		}
	}
	return got, nil
}

func franzProduce(ctx context.Context, seeds kgo.Opt, r request) (got response, _ error) {
	codec := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}[slices.Index(codecs, r.Codec)]
	cl, err := franzClient(r.Login, seeds, kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return got, err
	}
	defer cl.Close()
	var records []*kgo.Record
	for _, in := range r.Records {
		out := &kgo.Record{Topic: r.Topic, Partition: in.Partition, Key: bytesOf(in.Key), Value: bytesOf(in.Value), Timestamp: time.UnixMilli(in.Time)}
		for _, h := range in.Headers {
			out.Headers = append(out.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
		}
		records = append(records, out)
	}
	err = cl.ProduceSync(ctx, records...).FirstErr()
	for _, out := range records {
		got.Offsets = append(got.Offsets, out.Offset)
	}
	return got, err
}

func franzJoin(seeds kgo.Opt, r request) (*member, error) {
	m := &member{}
	revoke := func(_ context.Context, _ *kgo.Client, p map[string][]int32) { m.revoke(p[r.Topic]) }
	options := []kgo.Opt{seeds, kgo.ConsumerGroup(r.Group), kgo.ConsumeTopics(r.Topic),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { m.assign(p[r.Topic]) }),
		kgo.OnPartitionsRevoked(revoke), kgo.OnPartitionsLost(revoke)}
	if r.Protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	cl, err := franzClient(r.Login, options...)
	if err != nil {
		return nil, err
	}
	var polling sync.WaitGroup
	polling.Go(func() {
		for {
			fetches := cl.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			m.fail(fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { m.add(fromFranz(r)) })
			m.fail(cl.CommitUncommittedOffsets(context.Background()))
		}
	})
	m.leave = func() error {
		cl.Close()
		polling.Wait()
		return nil
	}
	return m, nil
}

func fromFranz(in *kgo.Record) record {
	out := record{Partition: in.Partition, Offset: in.Offset, Key: textOf(in.Key), Value: textOf(in.Value), Time: in.Timestamp.UnixMilli()}
	for _, h := range in.Headers {
		out.Headers = append(out.Headers, header{h.Key, string(h.Value)})
	}
	return out
}

func franzAdminister(ctx context.Context, admin *kadm.Client, r request) (got response, err error) {
	switch r.Op {
	case "seek":
		offsets, err := admin.ListOffsetsAfterMilli(ctx, r.Time, r.Topic)
		return response{Offsets: []int64{offsets[r.Topic][r.Partition].Offset}}, errors.Join(err, offsets.Error())
	case "create":
		_, err = admin.CreateTopic(ctx, r.Count, -1, map[string]*string{"retention.ms": &r.Retention}, r.Topic)
	case "describe":
		topics, err := admin.ListTopics(ctx, r.Topic)
		if err := errors.Join(err, topics.Error()); err != nil {
			return got, err
		}
		got.Count = int32(len(topics[r.Topic].Partitions))
		configs, err := admin.DescribeTopicConfigs(ctx, r.Topic)
		if err != nil {
			return got, err
		}
		for _, c := range configs[0].Configs {
			if c.Key == "retention.ms" {
				got.Retention = c.MaybeValue()
			}
		}
		return got, configs[0].Err
	case "configure":
		altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: &r.Retention}}, r.Topic)
		if err != nil {
			return got, err
		}
		return got, altered[0].Err
	case "grow":
		grown, err := admin.UpdatePartitions(ctx, int(r.Count), r.Topic)
		return got, errors.Join(err, grown.Error())
	case "trim":
		var before kadm.Offsets
		before.AddOffset(r.Topic, r.Partition, r.Offset, -1)
		deleted, err := admin.DeleteRecords(ctx, before)
		return got, errors.Join(err, deleted.Error())
	case "delete":
		_, err = admin.DeleteTopic(ctx, r.Topic)
	case "topics":
		topics, err := admin.ListTopics(ctx)
		return response{Names: topics.Names()}, err
	case "groups":
		groups, err := admin.ListGroups(ctx)
		return response{Names: groups.Groups()}, err
	case "positions":
		offsets, err := admin.FetchOffsets(ctx, r.Group)
		got.Offsets = slices.Repeat([]int64{-1}, int(r.Count))
		for p, o := range offsets[r.Topic] {
			got.Offsets[p] = o.At
		}
		return got, errors.Join(err, offsets.Error())
	case "delete-group":
		_, err = admin.DeleteGroup(ctx, r.Group)
	case "acls":
		acls, err := admin.DescribeACLs(ctx, kadm.NewACLs().Topics().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Operations())
		if err != nil {
			return got, err
		}
		return got, acls[0].Err
	default:
		err = fmt.Errorf("unknown operation %q", r.Op)
	}
	return got, err
}

// fetch reads a topic from its start until done returns true for the records so far.
func fetch(t *testing.T, bootstrap, topic string, done func([]*kgo.Record) bool) []*kgo.Record {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumeTopics(topic))
	check(t, err)
	defer cl.Close()
	ctx := bounded(t)
	var all []*kgo.Record
	for !done(all) {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("fetch %s after %d records: %v", topic, len(all), err)
		}
		all = append(all, fetches.Records()...)
	}
	return all
}
