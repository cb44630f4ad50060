package witness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

type store struct {
	server         *s3.Bucket // the server's client, which carries the requests
	client         *minio.Client
	bucket, prefix string
}

func openS3(l bucket.Location) (*store, error) {
	server, err := s3.Open(context.Background(), l.String(), s3.Options{})
	if err != nil {
		return nil, err
	}
	// The transport addresses, signs and retries each request, so the host and the region
	// named here are never used.
	c, err := minio.New("unused.invalid", &minio.Options{
		Transport: server.Transport(), Region: "unused", BucketLookup: minio.BucketLookupPath, MaxRetries: 1,
	})
	if err != nil {
		return nil, err
	}
	s := &store{server: server, client: c, bucket: l.Bucket}
	if l.Prefix != "" {
		s.prefix = l.Prefix + "/"
	}
	return s, nil
}

func (s *store) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}) {
			if o.Err != nil {
				yield(bucket.Info{}, s.explain("list", prefix, o.Err))
				return
			}
			if !yield(bucket.Info{Key: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size}, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil { // The client ends a cancelled listing without an error.
			yield(bucket.Info{}, s.explain("list", prefix, err))
		}
	}
}

func (s *store) Read(ctx context.Context, key string, to io.Writer) error {
	body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, s.prefix+key, minio.GetObjectOptions{})
	if err == nil {
		_, err = io.Copy(to, body)
		err = errors.Join(err, body.Close())
	}
	if err != nil {
		return s.explain("get", key, err)
	}
	return nil
}

func (s *store) Remove(ctx context.Context, keys []string) error { return s.server.Delete(ctx, keys) }

// explain returns the transport's error, which has advice, without the client's wrapping.
func (s *store) explain(op, key string, err error) error {
	if e, ok := errors.AsType[*bucket.Error](err); ok {
		return e
	}
	return fmt.Errorf("%s %q in bucket %s: %w", op, key, s.server.Location(), err)
}
