package queueapi

import (
	"cmp"
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/feature/push"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file has the operations on the push of a queue.

const (
	defaultPushConcurrency, maxPushConcurrency         = 16, 1000
	minPushTimeout, defaultPushTimeout, maxPushTimeout = 100 * time.Millisecond, 30 * time.Second, 15 * time.Minute
	defaultOverlap, maxOverlap                         = 24 * time.Hour, 7 * 24 * time.Hour
)

// PushResults are the newest results of a push's calls.
type PushResults = push.Results

// PushSettings say how a queue pushes. In a request, a zero field keeps its value.
type PushSettings struct {
	URL         string
	Concurrency uint32
	Timeout     time.Duration
	ContentType string   // A request sets [ConfigurePushRequest.ContentType] instead.
	HeaderNames []string // Likewise.
}

func pushSettingsOf(p queue.Push) PushSettings {
	return PushSettings{p.URL, p.Concurrency, time.Duration(p.TimeoutMillis) * time.Millisecond, p.ContentType, push.HeaderNames(&p)}
}

func (s PushSettings) redacted() PushSettings {
	s.URL = push.Redact(s.URL)
	return s
}

func (s PushSettings) validate() error {
	if s.Concurrency > maxPushConcurrency {
		return meta.Invalidf("a concurrency of %d is too high: use 1 to %d", s.Concurrency, maxPushConcurrency)
	}
	if s.Timeout != 0 && (s.Timeout < minPushTimeout || s.Timeout > maxPushTimeout) {
		return meta.Invalidf("a call timeout of %s is out of range: use 100ms to 15m", s.Timeout)
	}
	return nil
}

// DecodePush reads a push from another broker. An invalid one is zero, which replaces no other.
func DecodePush(b []byte) entry.QueuePush {
	if len(b) > 0 {
		d := entry.NewDecoder(b)
		if p := d.QueuePush(); d.Err() == nil {
			return p
		}
	}
	return entry.QueuePush{}
}

func noPush(q queue.Ref) error {
	return meta.Errorf(meta.ErrNotFound, "%s has no push: set one with `varve queue push --url`", q)
}

// onPush is onQueue for a change of a push, which also needs the verb "manage".
func (s Queues) onPush(ctx context.Context, by api.Caller, r QueueRef, invalid error, run func(queue.Ref) error) error {
	validate := func() error {
		_, _, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
		return cmp.Or(err, invalid)
	}
	return s.onQueue(ctx, by, r, validate, func(q queue.Ref) error {
		noteQueue(ctx, q)
		return run(q)
	})
}

// changePush is [queue.Service.ChangePush] that also reaches the shards that were added meanwhile. Those that are
// added later inherit the result.
func (s Queues) changePush(ctx context.Context, q queue.Ref, edit func(*queue.Push) error) (queue.Push, error) {
	changed, err := s.queues.ChangePush(ctx, q, edit)
	if err != nil {
		return changed, err
	}
	row, err := s.catalog.Stream(ctx, q.Stream)
	if err == nil && row.Incarnation == q.Incarnation && row.Shards > q.Shards {
		q.Shards = row.Shards
		_, err = s.queues.ChangePush(ctx, q, func(*queue.Push) error { return nil })
	}
	if err != nil {
		return changed, api.OutcomeUnknown(err)
	}
	s.saveQueue(ctx, q, true)
	return changed, nil
}

// activate makes a push run in this cluster and stream.
func (s Queues) activate(p *queue.Push, q queue.Ref) {
	p.Cluster, p.Stream, p.Incarnation = s.broker.Branch(), q.Stream, q.Incarnation
}

// ConfigurePushRequest starts or changes a push.
type ConfigurePushRequest struct {
	QueueRef
	Push     PushSettings
	Settings QueueSettings
	Secret   string // For a push that has none. The default is a random one.
	Confirm  bool   // See [queue.Service.RefuseLossyChange].
	// Unless they are nil, these replace the push's content type and all of its headers.
	ContentType *string
	Headers     map[string]string
}

// ConfiguredPush is the result of [Queues.ConfigurePush].
type ConfiguredPush struct {
	Push     PushSettings
	Settings QueueSettings
	Secret   string // Only if the request has set it or has sent it.
	Warnings []string
}

// edit applies the request to a push, apart from its secret.
func (r *ConfigurePushRequest) edit(p *queue.Push) (err error) {
	url := cmp.Or(r.Push.URL, p.URL)
	if url == "" {
		return meta.Invalidf("the queue has no push yet, so the request needs a URL")
	}
	if r.Headers != nil {
		if p.Headers, err = push.EncodeHeaders(r.Headers); err != nil {
			return err
		}
	} else if p.Headers != "" && !push.SameOrigin(p.URL, url) { // The caller could otherwise read them at a host of its own.
		return meta.Invalidf("the push has headers, which are not sent to another host unasked: give them again with the new URL, or remove them")
	}
	if r.ContentType != nil {
		p.ContentType = *r.ContentType
	}
	p.URL = url
	p.Concurrency = cmp.Or(r.Push.Concurrency, p.Concurrency, defaultPushConcurrency)
	p.TimeoutMillis = uint32(cmp.Or(r.Push.Timeout, pushSettingsOf(*p).Timeout, defaultPushTimeout).Milliseconds())
	return cmp.Or(push.ValidateContentType(p.ContentType), push.CheckAuthorization(p))
}

// checkPush refuses a request before it has changed the queue. It may create a queue that has a filter.
func (s Queues) checkPush(ctx context.Context, q queue.Ref, r *ConfigurePushRequest) error {
	if r.Push.URL != "" {
		if err := s.pushes.CheckURL(ctx, r.Push.URL); err != nil {
			return err
		}
	}
	trial, _, err := s.queues.Push(ctx, q)
	if err != nil && api.Classify(err).Class != api.ClassNotFound {
		return err
	}
	isAnotherReceiver := r.Push.URL != "" && r.Push.URL != trial.URL
	if err := r.edit(&trial); err != nil {
		return err
	}
	if err := s.checkExpireJobs(ctx, r.Settings); err != nil {
		return err
	}
	if err := s.checkFilter(ctx, q, r.Settings); err != nil {
		return err
	}
	if isAnotherReceiver && r.Settings.Filter != "" {
		// As for a second worker, another filter would mark the jobs of the queue's earlier receivers as done.
		if _, err := s.ensure(ctx, q, QueueSettings{Filter: r.Settings.Filter}, false); err != nil {
			return err
		}
	}
	if r.Confirm {
		return nil
	}
	return s.queues.RefuseLossyChange(ctx, q, r.Settings)
}

// pushWarnings says that a push ends with its stream, if its queue lets that expire.
func (s Queues) pushWarnings(ctx context.Context, q queue.Ref) []string {
	st, _ := s.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation) // The request has just read it.
	when := st.Config.ExpiresAt.Time().UTC().Format(time.RFC3339)
	if st.Config.TTL != 0 {
		when = "after " + unit.Duration(st.Config.TTL) + " without a read or an append"
	}
	if !st.Config.Expires() || !s.queues.LetsJobsExpire(ctx, q) {
		return nil
	}
	return []string{"this push is deleted when its stream expires (" + when + "), and a later stream of that name has none: " +
		"to keep it, run `varve queue configure --expire-jobs=false`"}
}

// ConfigurePush creates the queue if it does not exist. It does not resume a push that a restore has paused.
func (s Queues) ConfigurePush(ctx context.Context, by api.Caller, r ConfigurePushRequest) (out ConfiguredPush, err error) {
	secret := cmp.Or(r.Secret, push.NewSecret())
	err = s.onPush(ctx, by, r.QueueRef, cmp.Or(r.Push.validate(), r.Settings.Validate(), push.ValidateSecret(r.Secret)), func(q queue.Ref) (err error) {
		if err := s.checkPush(ctx, q, &r); err != nil {
			return err
		}
		creator, err := s.core.Creator(ctx, by)
		if err != nil {
			return err
		}
		old, settings, err := s.queues.Configure(ctx, q, r.Settings)
		if err != nil {
			return err
		}
		var before queue.Push
		after, err := s.changePush(ctx, q, func(to *queue.Push) error {
			before = *to
			if to.URL == "" {
				to.Secret, to.Created = secret, meta.MicrosOf(time.Now())
				s.activate(to, q)
			}
			if r.Push.URL != "" && r.Push.URL != to.URL {
				to.Creator = creator
			}
			return r.edit(to)
		})
		if err == nil && after.URL != before.URL { // The settings below show only its host.
			access.Note(ctx, "url", "changed")
		}
		if err == nil && after.Headers != before.Headers {
			access.Note(ctx, "headers", "changed")
		}
		access.NoteSettings(ctx, ConfiguredPush{Push: pushSettingsOf(before).redacted(), Settings: old},
			ConfiguredPush{Push: pushSettingsOf(cmp.Or(after, before)).redacted(), Settings: settings})
		if err != nil && old != settings {
			return api.OutcomeUnknown(err)
		}
		out = ConfiguredPush{Push: pushSettingsOf(after), Settings: settings, Warnings: s.pushWarnings(ctx, q)}
		if queue.PausedByRestore(after, s.broker.Branch(), meta.ShardID{Stream: q.Stream, Incarnation: q.Incarnation}, q.Group) {
			out.Settings.Paused = QueueOn
		}
		if after.Secret == secret {
			out.Secret = secret
		}
		return err
	})
	return out, err
}

// resumePush follows a change of a queue's settings. If that has turned the pause off, it also ends the pause of a restore.
func (s Queues) resumePush(ctx context.Context, q queue.Ref, asked QueueSwitch, result *QueueSettings) error {
	held, paused, err := s.queues.Push(ctx, q)
	if err == nil && held.URL != "" && asked == QueueOff {
		if paused {
			noteQueue(ctx, q)
			access.Note(ctx, "push", "resumed")
		}
		_, err = s.changePush(ctx, q, func(to *queue.Push) error {
			s.activate(to, q)
			return nil
		})
	} else if paused {
		result.Paused = QueueOn
	}
	if err != nil {
		return api.OutcomeUnknown(err)
	}
	return nil
}

// RotatePushRequest replaces the secret of a push.
type RotatePushRequest struct {
	QueueRef
	Overlap *time.Duration // The default is a day.
	Secret  string         // The default is a random one.
}

// RotatePushSecret returns the new secret.
func (s Queues) RotatePushSecret(ctx context.Context, by api.Caller, r RotatePushRequest) (string, error) {
	secret, overlap, invalid := cmp.Or(r.Secret, push.NewSecret()), *cmp.Or(r.Overlap, new(defaultOverlap)), push.ValidateSecret(r.Secret)
	if overlap < 0 || overlap > maxOverlap {
		invalid = meta.Invalidf("an overlap of %s is out of range: use 0 to 7d", overlap)
	}
	return secret, s.onPush(ctx, by, r.QueueRef, invalid, func(q queue.Ref) error {
		access.Note(ctx, "overlap", overlap.String())
		_, err := s.changePush(ctx, q, func(to *queue.Push) error {
			switch {
			case to.URL == "":
				return noPush(q)
			case overlap == 0:
				to.Secret, to.Previous, to.OverlapEnd = secret, "", 0
			case to.Secret == secret:
			default:
				to.Secret, to.Previous, to.OverlapEnd = secret, to.Secret, meta.MicrosOf(s.core.Now().Add(overlap))
			}
			return nil
		})
		return err
	})
}

// DeletePush leaves the queue to workers. It succeeds if the queue has no push, so that it can be repeated.
func (s Queues) DeletePush(ctx context.Context, by api.Caller, r QueueRef) error {
	by = by.Unthrottled()
	return s.onPush(ctx, by, r, nil, func(q queue.Ref) error {
		_, err := s.changePush(ctx, q, func(to *queue.Push) error {
			*to = queue.Push{Version: to.Version}
			return nil
		})
		return err
	})
}

// PushDescription is the state of a push.
type PushDescription struct {
	PushSettings
	PushResults
	PausedByRestore bool
	OverlapEnd      meta.Micros // It is 0 unless the previous secret still signs.
	Warnings        []string
}

// DescribePush wakes no shard. The URL has its user, path and query only for a caller who could set them.
func (s Queues) DescribePush(ctx context.Context, by api.Caller, r QueueRef) (out PushDescription, err error) {
	by = by.AsLookup()
	err = s.onQueue(ctx, by, r, nothingToValidate, func(q queue.Ref) error {
		held, paused, err := s.queues.Push(ctx, q)
		if err != nil || held.URL == "" {
			return cmp.Or(err, noPush(q))
		}
		out = PushDescription{PushSettings: pushSettingsOf(held), PausedByRestore: paused, PushResults: s.activity(ctx, q, new(queue.Description)).Push}
		out.Warnings = s.pushWarnings(ctx, q)
		if s.authorizePush(ctx, by, q.Stream) != nil {
			out.PushSettings = out.redacted()
		}
		access.OnlyReads(ctx)
		if held.OverlapEnd > meta.MicrosOf(s.core.Now()) {
			out.OverlapEnd = held.OverlapEnd
		}
		if out.Failed < held.Created { // Brokers may remember an earlier push of the queue.
			out.Error, out.Failed = "", 0
		}
		if out.Succeeded < held.Created {
			out.Succeeded = 0
		}
		return nil
	})
	return out, err
}
