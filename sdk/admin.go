package sdk

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/google/uuid"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// The catalog's nouns, as they are on the wire.
type (
	// Stream is a stream: name, incarnation, number of shards, settings.
	Stream = varvev1.Stream
	// StreamSettings are a stream's settings; nil fields come from its namespace.
	StreamSettings = varvev1.StreamSettings
	// Namespace is a namespace and its settings.
	Namespace = varvev1.Namespace
	// NamespaceSettings are a namespace's settings.
	NamespaceSettings = varvev1.NamespaceSettings
)

// CreateOptions say what to create.
type CreateOptions struct {
	// Shards of a stream, 1 to 256; 0: as its namespace says.
	Shards uint32
	// Settings of a stream; nil: none of its own.
	Settings *StreamSettings
	// RequestID makes repeating the call safe, also later and by another process.
	// Empty: a random one, which makes this call's own retries safe.
	RequestID string

	// ContentType is the media type that HTTP clients see. It and the following options of a stream
	// cannot be changed later.
	ContentType string
	// TTL, unless 0, deletes the stream when it has not been read or appended to for so long.
	TTL time.Duration
	// ExpiresAt, unless zero, deletes the stream at that time. Set at most one of TTL and ExpiresAt.
	ExpiresAt time.Time
	// NoDefaultTTL keeps a stream without TTL and ExpiresAt from getting the default TTL of its namespace.
	NoDefaultTTL bool
}

func (o CreateOptions) id() string {
	if o.RequestID == "" {
		return uuid.NewString()
	}
	return o.RequestID
}

// CreateStream makes a stream, "namespace/name". The error is [ErrExists] when the
// name is taken. At most one CreateOptions is looked at.
func (c *Client) CreateStream(ctx context.Context, stream string, options ...CreateOptions) (*Stream, error) {
	var o CreateOptions
	if len(options) > 0 {
		o = options[0]
	}
	request := &varvev1.CreateStreamRequest{Stream: fullName(stream), RequestId: o.id(), Shards: o.Shards, Settings: o.Settings, ContentType: o.ContentType}
	if o.TTL != 0 || o.NoDefaultTTL {
		request.Ttl = durationpb.New(o.TTL)
	}
	if !o.ExpiresAt.IsZero() {
		request.ExpireTime = timestamppb.New(o.ExpiresAt)
	}
	r, err := call(ctx, c, "create "+stream, always, request,
		func(e *endpoint, ctx context.Context, r *varvev1.CreateStreamRequest) (*varvev1.CreateStreamResponse, error) {
			return e.catalog.CreateStream(ctx, r)
		})
	return r.GetStream(), err
}

// GetStream returns a stream.
func (c *Client) GetStream(ctx context.Context, stream string) (*Stream, error) {
	r, err := call(ctx, c, "get "+stream, readOnly, &varvev1.GetStreamRequest{Stream: fullName(stream)},
		func(e *endpoint, ctx context.Context, r *varvev1.GetStreamRequest) (*varvev1.GetStreamResponse, error) {
			return e.catalog.GetStream(ctx, r)
		})
	return r.GetStream(), err
}

// Streams yields a namespace's streams whose names, without the namespace, begin
// with prefix, by name. After an error it ends.
func (c *Client) Streams(ctx context.Context, namespace, prefix string) iter.Seq2[*Stream, error] {
	return pages(func(token string) ([]*Stream, string, error) {
		r, err := call(ctx, c, "list streams of "+namespace, readOnly,
			&varvev1.ListStreamsRequest{Namespace: namespace, Prefix: prefix, PageSize: listPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListStreamsRequest) (*varvev1.ListStreamsResponse, error) {
				return e.catalog.ListStreams(ctx, r)
			})
		return r.GetStreams(), r.GetNextPageToken(), err
	})
}

// UpdateStream changes the settings that are not nil, 0 taking one away.
// incarnation and revision, unless 0, must be the stream's. The error is
// [ErrUnconfirmed] if the new settings would delete records now.
func (c *Client) UpdateStream(ctx context.Context, stream string, settings *StreamSettings, incarnation, revision uint64) (*Stream, error) {
	r, err := call(ctx, c, "update "+stream, certain,
		&varvev1.UpdateStreamRequest{Stream: fullName(stream), Settings: settings, Incarnation: optional(incarnation), Revision: optional(revision), Confirm: isConfirmed(ctx)},
		func(e *endpoint, ctx context.Context, r *varvev1.UpdateStreamRequest) (*varvev1.UpdateStreamResponse, error) {
			return e.catalog.UpdateStream(ctx, r)
		})
	return r.GetStream(), err
}

// Deleted says what a delete removed.
type Deleted struct {
	Incarnation uint64
	// Safe says that the bucket records the delete. Only a broker of release 0.5.0 or earlier succeeds without that.
	Safe bool
	// OldVersionsKept is true after [Client.PurgeStream] if the bucket is known to keep
	// deleted objects as old versions, which still hold the records.
	OldVersionsKept bool
	// CopiesGoneTime is, after a purge, the time by which the copies are erased from [Deleted.Feeds].
	// It may be zero until the feature "safe-defaults" is finalized.
	CopiesGoneTime time.Time
	// DeadLettersPending says that the dead letters of those copies are hidden, and are still being erased.
	DeadLettersPending bool

	feeds, copies string // The names are separated by spaces, because a slice would not be comparable.
}

// UndeletedCopies returns, after a purge, the streams that an undelete has made of the purged one under other names.
// They keep their records until they are purged too. For each that the token may not list, an entry begins with "?".
func (d Deleted) UndeletedCopies() []string { return strings.Fields(d.copies) }

// DeleteStream deletes a stream with all its records. It is repeated after an
// unknown outcome only when an incarnation is named, as the name may belong to
// another stream by then.
//
// The delete takes effect at once, but the call and its repetitions fail with
// [ErrUnavailable] until the bucket has recorded it.
func (c *Client) DeleteStream(ctx context.Context, stream string, incarnation uint64) (Deleted, error) {
	return c.deleteStream(ctx, stream, incarnation, false)
}

// PurgeStream is DeleteStream that also removes what snapshots keep of the stream, and of
// those that had its name before. The stream may have been deleted already.
func (c *Client) PurgeStream(ctx context.Context, stream string, incarnation uint64) (Deleted, error) {
	return c.deleteStream(ctx, stream, incarnation, true)
}

func (c *Client) deleteStream(ctx context.Context, stream string, incarnation uint64, whole bool) (Deleted, error) {
	safe := certain
	if incarnation != 0 {
		safe = always
	}
	r, err := call(ctx, c, "delete "+stream, safe,
		&varvev1.DeleteStreamRequest{Stream: fullName(stream), Incarnation: optional(incarnation), Whole: whole},
		func(e *endpoint, ctx context.Context, r *varvev1.DeleteStreamRequest) (*varvev1.DeleteStreamResponse, error) {
			return e.catalog.DeleteStream(ctx, r)
		})
	var failed *Error
	if incarnation != 0 && errors.As(err, &failed) && failed.Applied == AppliedUnknown && (failed.Is(ErrStreamDeleted) || failed.Is(ErrNotFound)) {
		return Deleted{Incarnation: incarnation, Safe: true}, nil // an earlier try of this call did it
	}
	return Deleted{
		Incarnation: r.GetIncarnation(), Safe: r.GetSafe(), OldVersionsKept: r.GetOldVersionsKept(),
		feeds: strings.Join(r.GetFeeds(), " "), CopiesGoneTime: timeOrZero(r.GetCopiesGoneTime()), DeadLettersPending: r.GetDeadLettersPending(),
		copies: strings.Join(r.GetUndeletedCopies(), " "),
	}, err
}

// CreateNamespace makes a namespace. requestID is as in [CreateOptions].
func (c *Client) CreateNamespace(ctx context.Context, name string, settings *NamespaceSettings, requestID string) (*Namespace, error) {
	r, err := call(ctx, c, "create namespace "+name, always,
		&varvev1.CreateNamespaceRequest{Namespace: name, RequestId: CreateOptions{RequestID: requestID}.id(), Settings: settings},
		func(e *endpoint, ctx context.Context, r *varvev1.CreateNamespaceRequest) (*varvev1.CreateNamespaceResponse, error) {
			return e.catalog.CreateNamespace(ctx, r)
		})
	return r.GetNamespace(), err
}

// GetNamespace returns a namespace.
func (c *Client) GetNamespace(ctx context.Context, name string) (*Namespace, error) {
	r, err := call(ctx, c, "get namespace "+name, readOnly, &varvev1.GetNamespaceRequest{Namespace: name},
		func(e *endpoint, ctx context.Context, r *varvev1.GetNamespaceRequest) (*varvev1.GetNamespaceResponse, error) {
			return e.catalog.GetNamespace(ctx, r)
		})
	return r.GetNamespace(), err
}

// Namespaces yields the namespaces whose names begin with prefix, by name. After an
// error it ends.
func (c *Client) Namespaces(ctx context.Context, prefix string) iter.Seq2[*Namespace, error] {
	return pages(func(token string) ([]*Namespace, string, error) {
		r, err := call(ctx, c, "list namespaces", readOnly,
			&varvev1.ListNamespacesRequest{Prefix: prefix, PageSize: listPage, PageToken: token},
			func(e *endpoint, ctx context.Context, r *varvev1.ListNamespacesRequest) (*varvev1.ListNamespacesResponse, error) {
				return e.catalog.ListNamespaces(ctx, r)
			})
		return r.GetNamespaces(), r.GetNextPageToken(), err
	})
}

// UpdateNamespace changes the settings that are not nil. revision, unless 0, must be
// the namespace's. The error is [ErrUnconfirmed] if a new retention would delete records now.
func (c *Client) UpdateNamespace(ctx context.Context, name string, settings *NamespaceSettings, revision uint64) (*Namespace, error) {
	r, err := call(ctx, c, "update namespace "+name, certain,
		&varvev1.UpdateNamespaceRequest{Namespace: name, Settings: settings, Revision: optional(revision), Confirm: isConfirmed(ctx)},
		func(e *endpoint, ctx context.Context, r *varvev1.UpdateNamespaceRequest) (*varvev1.UpdateNamespaceResponse, error) {
			return e.catalog.UpdateNamespace(ctx, r)
		})
	return r.GetNamespace(), err
}

// DeleteNamespace removes a namespace that holds no stream.
func (c *Client) DeleteNamespace(ctx context.Context, name string) error {
	_, err := call(ctx, c, "delete namespace "+name, certain, &varvev1.DeleteNamespaceRequest{Namespace: name},
		func(e *endpoint, ctx context.Context, r *varvev1.DeleteNamespaceRequest) (*varvev1.DeleteNamespaceResponse, error) {
			return e.catalog.DeleteNamespace(ctx, r)
		})
	return err
}

const listPage = 500

func pages[T any](page func(token string) ([]T, string, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token := ""; ; {
			items, next, err := page(token)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			token = next
		}
	}
}
