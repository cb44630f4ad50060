package sdk

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"math"
	"time"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// PushOptions are the options of [Queue.ConfigurePush]. A zero field keeps its value.
type PushOptions struct {
	// URL is an http or https URL that the brokers' --push-allow admits. A new push needs one.
	URL string
	// Concurrency is the most calls at once for each shard: 1 to 1000, by default 16.
	Concurrency int
	// Timeout is the longest time for one call: 100 ms to 15 minutes, by default 30 s.
	Timeout time.Duration
	// Secret is "whsec_" and 24 to 64 bytes in base64. A new push gets a random one by default. It is an
	// error if the push has another; see [Queue.RotatePushSecret].
	Secret string
	// Settings are changed before the first job is sent.
	Settings QueueSettings
	// Headers, unless it is nil, replaces the headers that go with every call. Their values are never returned.
	// A push that has some needs them again when its URL gets another scheme, host or port.
	Headers *PushHeaders
	// ContentType is that of every call. By default it is chosen from each value, which DetectContentType restores.
	ContentType       string
	DetectContentType bool
}

// PushHeaders are up to 16 values by name, such as that of Authorization.
type PushHeaders map[string]string

// ConfigurePush makes the brokers send each job to a URL in place of workers, or changes how they do that. It
// creates the queue if that does not exist. The calls are signed by the Standard Webhooks specification.
//
//	push, err := queue.ConfigurePush(ctx, sdk.PushOptions{URL: "https://example.com/moderate"})
//	secret := push.GetSecret() // The receiver needs this.
//
// The result has the secret only if this call has set it or was given it. If you lose it, rotate it.
// Show its warnings to the user.
func (q *Queue) ConfigurePush(ctx context.Context, o PushOptions) (*varvev1.ConfigurePushResponse, error) {
	op := q.op("configure the push of")
	if o.Concurrency < 0 || o.Timeout < 0 {
		return nil, invalidf(op, "the concurrency and the timeout must not be negative")
	}
	settings, err := o.Settings.message(op)
	if err != nil {
		return nil, err
	}
	request := &varvev1.ConfigurePushRequest{
		Stream: q.stream, Group: q.group, Settings: settings, Secret: cmp.Or(o.Secret, newPushSecret()), Confirm: isConfirmed(ctx),
		Push: &varvev1.PushSettings{Url: o.URL, Concurrency: uint32(min(o.Concurrency, math.MaxInt32)), Timeout: removable(o.Timeout)},
	}
	if o.ContentType != "" && o.DetectContentType {
		return nil, invalidf(op, "both ContentType and DetectContentType are set")
	}
	if o.ContentType != "" || o.DetectContentType {
		request.Push.ContentType = &o.ContentType
	}
	if o.Headers != nil {
		request.Headers = &varvev1.PushHeaders{Values: *o.Headers}
	}
	r, err := call(ctx, q.client, op, always, request, func(e *endpoint, ctx context.Context, r *varvev1.ConfigurePushRequest) (*varvev1.ConfigurePushResponse, error) {
		return e.pushes.ConfigurePush(ctx, r)
	})
	if err == nil && o.Secret != "" && r.GetSecret() == "" {
		return nil, &Error{Op: op, Err: fmt.Errorf("%w: the push has the other settings now, but keeps its secret: rotate the secret to replace it", ErrInvalid)}
	}
	return r, err
}

// newPushSecret makes the secret in the client, so that a request whose answer was lost can be repeated.
func newPushSecret() string {
	var key [32]byte
	_, _ = rand.Read(key[:]) // It never fails.
	return "whsec_" + base64.StdEncoding.EncodeToString(key[:])
}

// RotateOptions are the options of [Queue.RotatePushSecret].
type RotateOptions struct {
	// Overlap is for how long calls are also signed with the previous secret: up to 7 days, by default 24 hours.
	// A negative value means no overlap.
	Overlap time.Duration
	// Secret is the new secret, by default a random one. If it is the current one, nothing changes.
	Secret string
}

// RotatePushSecret replaces the secret of the queue's push, and returns the new one. It also returns that with an
// error: repeat the call with it, because a second rotation would end the overlap of the first.
func (q *Queue) RotatePushSecret(ctx context.Context, o RotateOptions) (string, error) {
	op, secret := q.op("rotate the push secret of"), cmp.Or(o.Secret, newPushSecret())
	_, err := call(ctx, q.client, op, always, &varvev1.RotatePushSecretRequest{Stream: q.stream, Group: q.group, Overlap: removable(o.Overlap), Secret: secret},
		func(e *endpoint, ctx context.Context, r *varvev1.RotatePushSecretRequest) (*varvev1.RotatePushSecretResponse, error) {
			return e.pushes.RotatePushSecret(ctx, r)
		})
	return secret, err
}

// DescribePush returns the settings and the recent results of the queue's push. The error is [ErrNotFound] if it
// has none. If a restore has paused the push, [Queue.Resume] resumes it.
func (q *Queue) DescribePush(ctx context.Context) (*varvev1.DescribePushResponse, error) {
	op := q.op("describe the push of")
	r, err := call(ctx, q.client, op, readOnly, &varvev1.DescribePushRequest{Stream: q.stream, Group: q.group},
		func(e *endpoint, ctx context.Context, r *varvev1.DescribePushRequest) (*varvev1.DescribePushResponse, error) {
			return e.pushes.DescribePush(ctx, r)
		})
	return r, err
}

// DeletePush removes the URL and the secret, if the queue has them. The queue and its jobs stay, for workers.
func (q *Queue) DeletePush(ctx context.Context) error {
	op := q.op("remove the push of")
	_, err := call(ctx, q.client, op, always, &varvev1.DeletePushRequest{Stream: q.stream, Group: q.group},
		func(e *endpoint, ctx context.Context, r *varvev1.DeletePushRequest) (*varvev1.DeletePushResponse, error) {
			return e.pushes.DeletePush(ctx, r)
		})
	return err
}
