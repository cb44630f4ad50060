package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

// A tool resets offsets with the same request with which a consumer that assigns itself partitions
// commits every few seconds. Such requests are audited, except in a long series that only moves forward.
const (
	auditedInSeries = 10
	commitSeriesGap = 5 * time.Minute // A longer pause ends a series.
	// These bound the memory of a connection, and the length of a line.
	maxCommitSeries, maxAuditedPositions = 10_000, 1000
)

// commitSeries has a connection's commits from outside of groups.
type commitSeries map[groupPartition]lastCommit

type groupPartition struct {
	group, topic string
	partition    uint32
}

type lastCommit struct {
	offset meta.Offset
	time   time.Time
	number int
}

func (commitSeries) close() {}

// add reports whether a commit only continues a long series.
func (s commitSeries) add(group string, positions []groupapi.ClassicPosition) (routine bool) {
	if len(s) > maxCommitSeries {
		clear(s)
	}
	routine, now := true, time.Now()
	for _, at := range positions {
		key := groupPartition{group, at.Stream, at.Shard}
		last := s[key]
		if at.Err != nil || at.Offset == nil {
			delete(s, key)
			routine = false
			continue
		}
		if *at.Offset < last.offset || now.Sub(last.time) > commitSeriesGap {
			last.number = 0
		}
		s[key] = lastCommit{*at.Offset, now, last.number + 1}
		routine = routine && last.number >= auditedInSeries
	}
	return routine
}

// auditCommit has a commit logged if it may be a reset.
func (s *Server) auditCommit(ctx context.Context, c *call, r *kmsg.OffsetCommitRequest, positions []groupapi.ClassicPosition, err error) {
	if r.Generation >= 0 || s.api.Authority() == nil {
		return
	}
	if err != nil || !attached(c, func(context.Context) commitSeries { return commitSeries{} }).add(r.Group, positions) {
		c.auditPositions(ctx, r.Group, positions)
	}
}

// auditGroup has a request logged as a change of a group.
func (c *call) auditGroup(ctx context.Context, id string) {
	if name := c.group(id); meta.ValidateGroup(name.Group) == nil {
		access.Changes(ctx, name.String())
	}
}

// auditPositions is auditGroup with a list of TOPIC:PARTITION:OFFSET.
func (c *call) auditPositions(ctx context.Context, id string, positions []groupapi.ClassicPosition) {
	var changes []string
	for i, at := range positions {
		if len(changes) == maxAuditedPositions {
			access.Note(ctx, "more_positions", len(positions)-i)
			break
		}
		offset := "none"
		if at.Offset != nil {
			offset = fmt.Sprint(*at.Offset)
		}
		if !errors.Is(at.Err, meta.ErrNotFound) { // Its name may be any text.
			changes = append(changes, fmt.Sprintf("%s:%d:%s", at.Stream, at.Shard, offset))
		}
	}
	c.auditGroup(ctx, id)
	access.Note(ctx, "positions", changes)
}

// auditLeave has a request logged unless it looks like that of a member that leaves by itself.
func (c *call) auditLeave(ctx context.Context, r *kmsg.LeaveGroupRequest) {
	if len(r.Members) > 1 || slices.ContainsFunc(r.Members, func(m kmsg.LeaveGroupRequestMember) bool {
		return m.MemberID == "" || strings.Contains(valueOf(m.Reason), "admin") // The Java client's default reason has this word.
	}) {
		c.auditGroup(ctx, r.Group)
		access.Note(ctx, "members", len(r.Members))
	}
}
