package groupapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
)

// Finished is how far a member has processed a shard that it owns.
type Finished struct {
	Grant  Grant
	Offset meta.Offset
}

// finishedIn converts the reports of a member of a group in a namespace.
func finishedIn(namespace string, reports []Finished) ([]group.Finished, error) {
	var out []group.Finished
	for _, f := range reports {
		stream, err := meta.ParseStreamName(f.Grant.Stream)
		if err != nil {
			return nil, err
		}
		if stream.Namespace == namespace {
			grant := group.Grant{Stream: stream.Name, Shard: f.Grant.Shard, Generation: f.Grant.Generation}
			out = append(out, group.Finished{Grant: grant, Offset: f.Offset})
		}
	}
	return out, nil
}

// addFinished sets [Progress.Finished] in the description of a group. It runs on the group's coordinator.
func (s Consumers) addFinished(ctx context.Context, g *group.Group, shards []Progress) {
	if g == nil || len(g.Members) == 0 {
		return
	}
	reports, _ := s.coordinator.Finished(ctx, g.Name) // Without them, the commits count.
	type place struct {
		stream string
		shard  uint32
	}
	finished := map[place]meta.Offset{}
	for _, f := range reports {
		finished[place{g.Name.Stream(f.Stream).String(), f.Shard}] = f.Offset
	}
	for i := range shards {
		p := &shards[i]
		if offset, ok := finished[place{p.Stream, p.Shard}]; ok && p.Offset != nil && offset > *p.Offset {
			p.Finished = &offset
		}
	}
}

// Unfinished returns, by shard, the first offset of a stream that a group has not finished. A shard that does
// not answer is missing. The call is authorized as [Consumers.Describe] is.
func (s Service) Unfinished(ctx context.Context, by api.Caller, groupName string, stream meta.StreamName) (map[uint32]meta.Offset, error) {
	described, err := Consumers(s).Describe(ctx, by, GroupRef{Group: groupName, Streams: []string{stream.String()}})
	if err != nil {
		return nil, err
	}
	offsets := map[uint32]meta.Offset{}
	for _, p := range described.Shards {
		switch {
		case p.Unknown != "":
		case p.Finished != nil:
			offsets[p.Shard] = max(*p.Finished, p.Start)
		case p.Offset != nil:
			offsets[p.Shard] = max(*p.Offset, p.Start)
		default:
			offsets[p.Shard] = p.Start
		}
	}
	return offsets, nil
}
