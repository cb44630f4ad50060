package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

// A consumer group has a member, and a position in the middle of a stream, when the snapshot is taken.
const (
	groupStream   = namespace + "-groups/jobs"
	restoredGroup = "workers"
	groupRecords  = 10
	groupPosition = 4
)

// leaveGroupBehind creates the group. Its member never leaves, and does not expire during the run.
func leaveGroupBehind(ctx context.Context, servers string) error {
	client, err := cluster.Dial(servers)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // Nothing is queued.
	if _, err := client.CreateNamespace(ctx, namespace+"-groups", nil, ""); err != nil {
		return err
	}
	if _, err := client.CreateStream(ctx, groupStream, sdk.CreateOptions{Shards: 1}); err != nil {
		return err
	}
	if _, err := client.Append(ctx, groupStream, make([]sdk.Record, groupRecords)); err != nil {
		return err
	}
	group := client.Group(groupStream, restoredGroup, sdk.GroupOptions{ManualCommit: true, SessionTimeout: 30 * time.Minute})
	for r, err := range group.Records(ctx) {
		if err != nil {
			return err
		}
		if r.Offset+1 == groupPosition {
			return errors.Join(group.Commit(ctx, r), client.Close()) // A closed client cannot leave.
		}
	}
	return errors.New("the group delivered no record")
}

// groupRestored checks that the group has its position and no member, and that a new member
// continues there and can commit.
func groupRestored(ctx context.Context, client *sdk.Client) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	described, err := client.DescribeGroup(ctx, restoredGroup, groupStream)
	if err != nil {
		return err
	}
	if len(described.GetMembers()) > 0 || described.GetGeneration() == 0 {
		return fmt.Errorf("the group is %v, want it known and without members", described)
	}
	group := client.Group(groupStream, restoredGroup, sdk.GroupOptions{ManualCommit: true})
	for r, err := range group.Records(ctx) {
		if err == nil && r.Offset != groupPosition {
			err = fmt.Errorf("a new member began at offset %d, want %d", r.Offset, groupPosition)
		}
		if err == nil {
			r.Offset-- // The position stays, and gets a stamp of the new cluster.
			err = group.Commit(ctx, r)
		}
		return err
	}
	return errors.New("the group delivered no record")
}
