package sdk

import (
	"context"
	"iter"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// groupRef returns the full names of a group and of streams. A group without a namespace is in
// that of the first stream.
func groupRef(group string, streams []string) (string, []string) {
	full := make([]string, len(streams))
	for i, stream := range streams {
		full[i] = fullName(stream)
	}
	if len(full) > 0 {
		group = groupName(full[0], group)
	}
	return group, full
}

// DescribeGroup returns a group's members, their assignments, and its position and lag in each
// shard. It covers the given streams, or else all that the group's members have read. The group
// is "namespace/group"; without a namespace it is in that of the streams, or in "default". A shard
// that cannot be read has its Error set.
func (c *Client) DescribeGroup(ctx context.Context, group string, streams ...string) (*varvev1.ConsumerGroup, error) {
	group, streams = groupRef(group, streams)
	r, err := call(ctx, c, "describe group "+group, readOnly, &varvev1.DescribeGroupRequest{Group: group, Streams: streams},
		func(e *endpoint, ctx context.Context, r *varvev1.DescribeGroupRequest) (*varvev1.DescribeGroupResponse, error) {
			return e.consumers.DescribeGroup(ctx, r)
		})
	return r.GetGroup(), err
}

// Groups yields the groups that have or had members, in one namespace or, for "", in all. Their
// Shards are empty: [Client.DescribeGroup] has those.
func (c *Client) Groups(ctx context.Context, namespace string) iter.Seq2[*varvev1.ConsumerGroup, error] {
	return func(yield func(*varvev1.ConsumerGroup, error) bool) {
		request := &varvev1.ListGroupsRequest{Namespace: namespace}
		for {
			r, err := call(ctx, c, "list the groups", readOnly, request,
				func(e *endpoint, ctx context.Context, r *varvev1.ListGroupsRequest) (*varvev1.ListGroupsResponse, error) {
					return e.consumers.ListGroups(ctx, r)
				})
			if err != nil {
				yield(nil, err)
				return
			}
			for _, g := range r.GetGroups() {
				if !yield(g, nil) {
					return
				}
			}
			if request.PageToken = r.GetNextPageToken(); request.PageToken == "" {
				return
			}
		}
	}
}

// DeleteGroup deletes a group and its positions, and returns how many positions it had. Group and
// streams are as for [Client.DescribeGroup]. It fails with [ErrGroupInUse] while members read one
// of the streams.
func (c *Client) DeleteGroup(ctx context.Context, group string, streams ...string) (int, error) {
	group, streams = groupRef(group, streams)
	r, err := call(ctx, c, "delete group "+group, certain, &varvev1.DeleteGroupRequest{Group: group, Streams: streams},
		func(e *endpoint, ctx context.Context, r *varvev1.DeleteGroupRequest) (*varvev1.DeleteGroupResponse, error) {
			return e.consumers.DeleteGroup(ctx, r)
		})
	return int(r.GetPositions()), err
}
