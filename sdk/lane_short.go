package sdk

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The short way, for a producer with one record at a time: to wake the lane's goroutine for
// the record, and again for its answer, costs more than all that it does then. So while that
// goroutine waits in a session that works, others may do the usual thing in its place: the caller
// sends, and the link's reader finishes. Whatever else happens is left to the goroutine.

// await waits for the session's next answer or to be woken, and lets go of the lane meanwhile.
func (l *lane) await(s *session) (a *varvev1.AppendSessionResponse, ok, woken bool) {
	if s.conn != nil && s.proven {
		l.open = s
	}
	l.hands.Unlock()
	select {
	case a, ok = <-s.answers:
	case <-l.wake:
		woken = true
	}
	l.hands.Lock()
	l.open = nil
	return a, ok, woken
}

// sendNow sends the next batch if none is in flight, and reports whether it did.
func (l *lane) sendNow() bool {
	if l.p.o.Compression != NoCompression || !l.hands.TryLock() {
		return false
	}
	defer l.hands.Unlock()
	if l.open == nil || l.open.lane.Load() == nil { // what goes to a session that has ended is in doubt
		return false
	}
	c, _ := l.next(1, 0)
	if c == nil {
		return false
	}
	if l.seal(c) != nil { // as it will for the goroutine
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sent = 0
		return false
	}
	l.watch()
	return l.open.send(c) == nil
}

// finishNow takes a session's answer if it stores the only batch in flight, and reports whether
// it did. With more in flight it could overtake one that the goroutine was given.
func (l *lane) finishNow(s *session, answer []byte, memory *reply) bool {
	if !l.hands.TryLock() {
		return false
	}
	defer l.hands.Unlock()
	c := l.only()
	if l.open != s || c == nil {
		return false
	}
	result := memory.resultOf(answer)
	if l.noteShards(s, memory.message.GetShards()); !l.stored(c, result) {
		return false
	}
	l.answered = time.Now()
	if l.watch(); !l.empty() || l.isRetired() {
		l.signal()
	}
	return true
}

// only is the batch in flight, if there is one and it has a single record.
func (l *lane) only() *chunk {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sent != 1 || l.queue[0].count != 1 {
		return nil
	}
	return l.queue[0]
}

// reply is the memory of one answer after the other.
type reply struct {
	message varvev1.AppendSessionResponse
	answer  varvev1.AppendSessionResponse_Result
	result  varvev1.AppendResponse
	at      timestamppb.Timestamp
}

// resultOf decodes an answer; nil unless it is a result with an append time.
func (r *reply) resultOf(encoded []byte) *varvev1.AppendResponse {
	*r = reply{}
	r.message.Answer, r.answer.Result, r.result.AppendTime = &r.answer, &r.result, &r.at
	if (proto.UnmarshalOptions{Merge: true}).Unmarshal(encoded, &r.message) != nil || r.at.GetSeconds() == 0 {
		return nil
	}
	return r.message.GetResult()
}
