package kafka

import (
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// The error codes of the protocol.
const (
	CodeUnknownServerError                 int16 = -1
	CodeNone                               int16 = 0
	CodeOffsetOutOfRange                   int16 = 1
	CodeCorruptMessage                     int16 = 2
	CodeUnknownTopicOrPartition            int16 = 3
	CodeLeaderNotAvailable                 int16 = 5
	CodeNotLeaderOrFollower                int16 = 6
	CodeRequestTimedOut                    int16 = 7
	CodeMessageTooLarge                    int16 = 10
	CodeOffsetMetadataTooLarge             int16 = 12
	CodeCoordinatorLoadInProgress          int16 = 14
	CodeCoordinatorNotAvailable            int16 = 15
	CodeNotCoordinator                     int16 = 16
	CodeInvalidTopic                       int16 = 17
	CodeNotEnoughReplicas                  int16 = 19
	CodeInvalidRequiredAcks                int16 = 21
	CodeIllegalGeneration                  int16 = 22
	CodeInconsistentGroupProtocol          int16 = 23
	CodeInvalidGroupID                     int16 = 24
	CodeUnknownMemberID                    int16 = 25
	CodeInvalidSessionTimeout              int16 = 26
	CodeRebalanceInProgress                int16 = 27
	CodeInvalidCommitOffsetSize            int16 = 28
	CodeTopicAuthorizationFailed           int16 = 29
	CodeGroupAuthorizationFailed           int16 = 30
	CodeClusterAuthorizationFailed         int16 = 31
	CodeInvalidTimestamp                   int16 = 32
	CodeUnsupportedSASLMechanism           int16 = 33
	CodeIllegalSASLState                   int16 = 34
	CodeUnsupportedVersion                 int16 = 35
	CodeTopicAlreadyExists                 int16 = 36
	CodeInvalidPartitions                  int16 = 37
	CodeInvalidReplicationFactor           int16 = 38
	CodeInvalidReplicaAssignment           int16 = 39
	CodeInvalidConfig                      int16 = 40
	CodeInvalidRequest                     int16 = 42
	CodePolicyViolation                    int16 = 44
	CodeOutOfOrderSequenceNumber           int16 = 45
	CodeInvalidProducerEpoch               int16 = 47
	CodeInvalidTxnState                    int16 = 48
	CodeInvalidProducerIDMapping           int16 = 49
	CodeInvalidTransactionTimeout          int16 = 50
	CodeTransactionalIDAuthorizationFailed int16 = 53
	CodeSecurityDisabled                   int16 = 54
	CodeOperationNotAttempted              int16 = 55
	CodeKafkaStorageError                  int16 = 56
	CodeSASLAuthenticationFailed           int16 = 58
	CodeNonEmptyGroup                      int16 = 68
	CodeGroupIDNotFound                    int16 = 69
	CodeFetchSessionIDNotFound             int16 = 70
	CodeInvalidFetchSessionEpoch           int16 = 71
	CodeFencedLeaderEpoch                  int16 = 74
	CodeUnknownLeaderEpoch                 int16 = 75
	CodeUnsupportedCompressionType         int16 = 76
	CodeOffsetNotAvailable                 int16 = 78
	CodeMemberIDRequired                   int16 = 79
	CodeGroupMaxSizeReached                int16 = 81
	CodeFencedInstanceID                   int16 = 82
	CodeEligibleLeadersNotAvailable        int16 = 83
	CodeElectionNotNeeded                  int16 = 84
	CodeGroupSubscribedToTopic             int16 = 86
	CodeInvalidRecord                      int16 = 87
	CodeUnstableOffsetCommit               int16 = 88
	CodeThrottlingQuotaExceeded            int16 = 89
	CodeProducerFenced                     int16 = 90
	CodeUnknownTopicID                     int16 = 100
	CodeInconsistentClusterID              int16 = 104
	CodeTransactionalIDNotFound            int16 = 105
	CodeFetchSessionTopicIDError           int16 = 106
	CodeFencedMemberEpoch                  int16 = 110
	CodeUnreleasedInstanceID               int16 = 111
	CodeUnsupportedAssignor                int16 = 112
	CodeStaleMemberEpoch                   int16 = 113
	CodeMismatchedEndpointType             int16 = 114
	CodeUnsupportedEndpointType            int16 = 115
	CodeTransactionAbortable               int16 = 120
	CodeInvalidRegularExpression           int16 = 128
)

// codes maps the classes of errors to the codes that the clients of one API handle.
type codes map[api.Class]int16

// topicCodes is the default mapping. It suits a request about a topic or a partition.
var topicCodes = [api.NumClasses]int16{
	api.ClassInternal:        CodeUnknownServerError,
	api.ClassInvalid:         CodeInvalidRequest,
	api.ClassUnauthenticated: CodeTopicAuthorizationFailed,
	api.ClassDenied:          CodeTopicAuthorizationFailed,
	api.ClassNotFound:        CodeUnknownTopicOrPartition,
	api.ClassDeleted:         CodeUnknownTopicOrPartition,
	api.ClassExists:          CodeTopicAlreadyExists,
	api.ClassConflict:        CodeRequestTimedOut,
	api.ClassOutOfRange:      CodeOffsetOutOfRange,
	api.ClassRewound:         CodeOffsetOutOfRange,
	api.ClassFenceToken:      CodePolicyViolation,
	api.ClassProducerFenced:  CodeInvalidProducerEpoch,
	api.ClassSequenceGap:     CodeOutOfOrderSequenceNumber,
	api.ClassUnknownProducer: CodeOutOfOrderSequenceNumber,
	api.ClassFeatureLacking:  CodePolicyViolation,
	api.ClassIncompatible:    CodeKafkaStorageError,
	api.ClassThrottled:       CodeRequestTimedOut,
	api.ClassExhausted:       CodePolicyViolation,
	api.ClassNotLeader:       CodeNotLeaderOrFollower,
	api.ClassNoQuorum:        CodeNotLeaderOrFollower,
	api.ClassUnavailable:     CodeNotLeaderOrFollower,
	api.ClassTimeout:         CodeRequestTimedOut,
	api.ClassCanceled:        CodeRequestTimedOut,
	api.ClassCorrupt:         CodeKafkaStorageError,
	api.ClassUnknownMember:   CodeUnknownMemberID,
	api.ClassNotAssigned:     CodeIllegalGeneration,
	api.ClassGroupInUse:      CodeNonEmptyGroup,
	api.ClassClosed:          CodePolicyViolation,
	api.ClassUnconfirmed:     CodePolicyViolation,
}

// refusal is an invalid request for which the protocol has a code of its own.
type refusal struct {
	code int16
	text string
}

// refuse returns an error that [call.code] maps to code, whatever the API.
func refuse(code int16, format string, args ...any) error {
	return &refusal{code: code, text: fmt.Sprintf(format, args...)}
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return meta.ErrInvalid }

// code returns the code of an error, which may be nil. Entries of special, which may be nil,
// replace those of topicCodes. It notes the error for the throttle time, the audit log and the
// metrics, so handlers pass every error through it.
func (c *call) code(err error, special codes) int16 {
	if err == nil {
		return CodeNone
	}
	f := api.Classify(err)
	code := codeOf(err, f.Class, special)
	if errors.Is(f.Details, transactionapi.ErrForgottenID) {
		code = CodeInvalidProducerIDMapping
	}
	c.note(err, f, code)
	return code
}

func codeOf(err error, class api.Class, special codes) int16 {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code
	}
	if code, ok := special[class]; ok {
		return code
	}
	if code := topicCodes[class]; code != CodeNone {
		return code
	}
	return CodeUnknownServerError
}

// message returns the text of an error for a response, or nil if err is nil.
func message(err error) *string {
	if err == nil {
		return nil
	}
	return new(api.Classify(err).Message)
}
