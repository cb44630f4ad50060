package model

import (
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/batch"
	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// pushGroup is the queue of a stream's push. The operations for workers do not know it.
const pushGroup = "pushed"

func (r *run) receiver() *receiver { return r.target.(memory).receiver }

// newSecret gives a push another key, and returns it as a secret.
func (r *run) newSecret(p *push) string {
	p.rotated = r.serial.Add(1)
	key := fmt.Appendf(nil, "%032d", p.rotated)
	p.keys = append(slices.Clip(p.keys), key)
	return "whsec_" + base64.StdEncoding.EncodeToString(key)
}

func (r *run) configurePush() {
	if s := r.pick(func(s *stream) bool { return isLog(s) && !hasPush(s) }); s != nil && r.pushes {
		r.addPush(s, r.oneIn(2))
		if r.oneIn(2) { // Few histories return to a push, so some change it at once.
			oneOf(r, r.rotateSecret, r.deletePush)(s)
		}
	}
}

// filter is the filter of a push.
type filter string

const (
	everything  filter = ""
	someKinds   filter = "kind=a|slow|poison"
	otherKinds  filter = "kind!=b"
	withoutKind filter = "!kind"
	firstShard  filter = "varve-source-shard=0" // Only for feeds.
)

// selects judges a record by its kind and its shard. For a copy, the shard is that of the original.
func (f filter) selects(kind string, shard uint64) bool {
	switch f {
	case someKinds:
		return kind == "a" || kind == slow || kind == poison
	case otherKinds:
		return kind != "b"
	case withoutKind:
		return kind == ""
	case firstShard:
		return shard == 0
	default:
		return true
	}
}

func (r *run) addPush(s *stream, ordered bool) {
	filters := []filter{everything, everything, everything, someKinds, otherKinds, otherKinds, withoutKind}
	if s.feed.GetOmitValues() {
		filters = []filter{everything, firstShard}
	}
	// A broker that stops waits 4 seconds for its calls, and then hangs up.
	timeout := oneOf(r, 2*time.Second, 2*time.Second, 8*time.Second)
	r.startPush(s, push{ordered: ordered, filter: oneOf(r, filters...), token: oneOf(r, "", r.unique("token-"))}, timeout)
	r.writeForPush(s)
}

func (r *run) startPush(s *stream, p push, timeout time.Duration) {
	s.push = p
	s.push.path = r.unique("/hook-")
	r.say("push %s to %s, ordered: %t, filter %q, timeout %v", s.name, s.push.path, p.ordered, p.filter, timeout)
	r.receiver().invite(s)
	request := &v1.ConfigurePushRequest{
		Stream: s.name, Group: pushGroup, Secret: r.newSecret(&s.push),
		Push: &v1.PushSettings{Url: fmt.Sprint("http://", receiverAddress, s.push.path, "?timeout=", timeout), Timeout: durationpb.New(timeout)},
		Settings: &v1.QueueSettings{
			Ordered: &p.ordered, Filter: new(string(p.filter)), MaxAttempts: 1000, OutageGrace: noGrace, Lease: durationpb.New(timeout + 3*time.Second),
			RetryDelay: durationpb.New(100 * time.Millisecond), MaxRetryDelay: durationpb.New(5 * time.Second),
		},
	}
	if p.token != "" {
		request.Headers = &v1.PushHeaders{Values: map[string]string{tokenHeader: p.token}}
	}
	call[v1.ConfigurePushResponse](r, request)
}

func (r *run) usePush() {
	switch s := r.pick(hasPush); {
	case s == nil:
		r.configurePush()
	case !r.receiver().started[s.fate] && !r.oneIn(4):
		r.resumePush(s)
	default:
		oneOf(r, r.writeForPush, r.writeForPush, r.writeForPush, r.rotateSecret, r.rotateSecret, r.deletePush)(s)
	}
}

// writeForPush appends jobs, and may begin a fault before they are finished.
func (r *run) writeForPush(pushed *stream) {
	s := r.sourceOf(pushed)
	if s == nil {
		return
	}
	if r.oneIn(4) {
		r.transactIn(s)
	}
	number, _ := r.pickShard(s)
	for _, delay := range []time.Duration{0, oneOf(r, 0, 0, time.Second, 10*time.Second)} {
		r.writeJobs(s, number, 3, oneOf(r, "", "", "", "a", "a", "b", slow, poison), delay)
	}
	if r.oneIn(4) {
		oneOf(r, r.hurtBroker, r.hurtBroker, r.restartAll, r.restartGracefully)()
	}
	r.touched = pushed
}

// sourceOf returns the stream to which the jobs of a push are appended. It returns nil for a feed without an open source.
func (r *run) sourceOf(pushed *stream) *stream {
	if !isFeed(pushed) {
		return pushed
	}
	return r.pick(func(s *stream) bool { return isOpen(s) && pushed.copies(s.name) })
}

func (r *run) writeJobs(s *stream, number uint32, count int, kind string, delay time.Duration) *write {
	w := r.newWrite(number, viaConnect, count)
	w.key, w.token = []byte(oneOf(r, "x", "y")), s.shards[number].fence
	w.kind, w.delay, w.sent = kind, delay, time.Now()
	r.apply(s, w)
	return w
}

// resumePush first gives a push that a restore or an undelete has paused the chance to make a call.
func (r *run) resumePush(s *stream) {
	if source := r.sourceOf(s); source != nil {
		r.write(source, 0, viaConnect, false)
	}
	time.Sleep(200 * time.Millisecond)
	r.say("check the push of %s, and resume it", s.name)
	r.checkPush(s)
	r.receiver().invite(s)
	call[v1.ConfigureQueueResponse](r, &v1.ConfigureQueueRequest{Stream: s.name, Group: pushGroup, Settings: &v1.QueueSettings{Paused: new(false)}})
}

func (r *run) resumePushes() {
	for _, s := range r.list("") {
		if hasPush(s) && !r.receiver().started[s.fate] {
			r.resumePush(s)
		}
	}
}

func (r *run) rotateSecret(s *stream) {
	r.say("rotate the secret of the push of %s", s.name)
	call[v1.RotatePushSecretResponse](r, &v1.RotatePushSecretRequest{
		Stream: s.name, Group: pushGroup, Secret: r.newSecret(&s.push), Overlap: durationpb.New(oneOf(r, 0, time.Hour)),
	})
	r.writeForPush(s)
}

func (r *run) deletePush(s *stream) {
	r.say("check the push of %s, and delete it", s.name)
	r.checkPush(s)
	once[v1.DeletePushResponse](r, &v1.DeletePushRequest{Stream: s.name, Group: pushGroup}, v1.Reason_REASON_NOT_FOUND)
	r.dropQueue(s, pushGroup)
	s.push = push{}
}

// keptAwake reports whether a push waits for a delayed job of a shard, which then does not hibernate.
func (r *run) keptAwake(s *stream, number int) bool {
	if !hasPush(s) || !r.receiver().started[s.fate] {
		return false
	}
	if isFeed(s) {
		for source, copies := range r.readCopies(s) {
			delayed := slices.ContainsFunc(copies, func(c feedCopy) bool { return time.Until(c.due) > longDelay/2 })
			if delayed && batch.ShardOf([]byte(source.name), len(s.shards)) == uint32(number) {
				return true
			}
		}
		return false
	}
	return slices.ContainsFunc(s.shards[number].live(), func(value string) bool { return r.writeOf(value).delay == longDelay })
}
