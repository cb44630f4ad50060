package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkMixedGroup upgrades a broker while a Kafka group has a member of each protocol. This is no sample,
// because such members expire within a minute unless they take part in the group.
func checkMixedGroup(ctx context.Context, b builds, dir string) error {
	s, err := newSingle(b, dir)
	if err != nil {
		return err
	}
	t := &topic{address: s.kafka, name: "mixed"}
	const incremental = "incremental"
	err = s.serve(ctx, b.old, killed, func(c cli) error {
		if err := errors.Join(c.all(ctx, "namespace create "+kafkaNamespace), t.write(ctx)); err != nil {
			return err
		}
		return t.joinIncremental(ctx, incremental)
	})
	if err != nil {
		return fmt.Errorf("writing with the release: %w", err)
	}
	return s.upgradeAndRollBack(ctx, b, func(cli) error {
		r, err := callKafka(ctx, t.address, &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{t.name}},
			func(r *kmsg.ConsumerGroupDescribeResponse) int16 { return r.Groups[0].ErrorCode })
		if err != nil {
			return err
		}
		members := r.Groups[0].Members
		for memberType, id := range []string{t.member, incremental} {
			if !slices.ContainsFunc(members, func(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
				return m.MemberID == id && int(m.MemberType) == memberType
			}) {
				return fmt.Errorf("the group has the members %+v, want %s with type %d", members, id, memberType)
			}
		}
		return nil
	})
}
