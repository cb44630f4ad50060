package kafka

import (
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/base/groupid"
)

// groupCodes suits the errors of a request about a group. A client looks for the coordinator again
// after NOT_COORDINATOR and COORDINATOR_NOT_AVAILABLE, and repeats its request after
// COORDINATOR_LOAD_IN_PROGRESS.
var groupCodes = codes{
	api.ClassUnauthenticated: CodeGroupAuthorizationFailed,
	api.ClassDenied:          CodeGroupAuthorizationFailed,
	api.ClassNotFound:        CodeGroupIDNotFound,
	api.ClassDeleted:         CodeCoordinatorLoadInProgress,
	api.ClassConflict:        CodeCoordinatorLoadInProgress,
	api.ClassThrottled:       CodeCoordinatorLoadInProgress,
	api.ClassExhausted:       CodeCoordinatorNotAvailable,
	api.ClassIncompatible:    CodeCoordinatorNotAvailable,
	api.ClassNotLeader:       CodeNotCoordinator,
	api.ClassNoQuorum:        CodeCoordinatorNotAvailable,
	api.ClassUnavailable:     CodeCoordinatorNotAvailable,
	api.ClassTimeout:         CodeCoordinatorNotAvailable,
	api.ClassCanceled:        CodeCoordinatorNotAvailable,
	api.ClassCorrupt:         CodeCoordinatorNotAvailable,
}

// groupErrors has the errors whose class does not decide their code.
var groupErrors = []struct {
	is   error
	code int16
}{
	{groupapi.ErrMemberIDRequired, CodeMemberIDRequired},
	{groupapi.ErrRebalancing, CodeRebalanceInProgress},
	{groupapi.ErrInstanceFenced, CodeFencedInstanceID},
	{groupapi.ErrInconsistentOffers, CodeInconsistentGroupProtocol},
	{groupapi.ErrSessionTimeout, CodeInvalidSessionTimeout},
	{groupapi.ErrGroupFull, CodeGroupMaxSizeReached},
	{groupapi.ErrGroupName, CodeInvalidGroupID},
	{groupapi.ErrFencedEpoch, CodeFencedMemberEpoch},
	{groupapi.ErrStaleEpoch, CodeStaleMemberEpoch},
	{groupapi.ErrInstanceInUse, CodeUnreleasedInstanceID},
	{groupapi.ErrAssignor, CodeUnsupportedAssignor},
	{groupapi.ErrPattern, CodeInvalidRegularExpression},
}

// groupCode returns the code of an error, which may be nil, about a group as a whole.
func (c *call) groupCode(err error) int16 {
	for _, e := range groupErrors {
		if !errors.Is(err, e.is) {
			continue
		}
		if e.code != CodeMemberIDRequired && e.code != CodeRebalanceInProgress { // These are normal steps.
			c.code(err, nil)
		}
		return e.code
	}
	return c.code(err, groupCodes)
}

// positionCode returns the code of an error, which may be nil, of changing one position.
func (c *call) positionCode(err error, inUse int16) int16 {
	code := c.code(err, codes{
		api.ClassGroupInUse: inUse,
		api.ClassExhausted:  CodeInvalidCommitOffsetSize,
	})
	switch {
	case errors.Is(err, groupapi.ErrMetadataTooLarge):
		return CodeOffsetMetadataTooLarge
	case code != CodeNotLeaderOrFollower && code != CodeRequestTimedOut && code != CodeKafkaStorageError:
		return code
	case api.Classify(err).MayHaveApplied:
		return CodeRequestTimedOut
	}
	return CodeCoordinatorLoadInProgress // The partition is away, and the coordinator is the right one.
}

func (c *call) group(id string) groupapi.GroupName {
	return groupapi.GroupName{Namespace: c.namespace, Group: groupid.Name(id)}
}

func (c *call) member(group, member string, instance *string, generation int32) groupapi.ClassicCaller {
	return groupapi.ClassicCaller{Group: c.group(group), Member: member, Instance: valueOf(instance), Generation: generation}
}

// valueOf returns a nullable string, or "" for null.
func valueOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// nullIfEmpty is the inverse of valueOf.
func nullIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// withoutRepeats returns the elements with a key that no earlier one has. A name that a request repeats
// must not make the response larger.
func withoutRepeats[T any, K comparable](list []T, key func(T) K) (out []T) {
	seen := make(map[K]bool, len(list))
	for _, v := range list {
		if k := key(v); !seen[k] {
			seen[k], out = true, append(out, v)
		}
	}
	return out
}

func itself[T any](v T) T { return v }

// errNoMemory says that a response does not fit into the server's memory for requests.
var errNoMemory = &meta.Throttled{Why: "the response does not fit into the server's memory", RetryAfter: time.Second}
