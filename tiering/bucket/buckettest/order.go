package buckettest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/varve-io/varve/tiering/bucket"
)

// compare orders two keys as the store lists them.
func (s *suite) compare(a, b string) int {
	if s.opts.FolderOrder {
		return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/"))
	}
	return strings.Compare(a, b)
}

// resumesAt reports whether a listing that starts behind after has a defined result. In
// folder order it has none if after names a folder or lies outside the prefix.
func (s *suite) resumesAt(keys []string, prefix, after string) bool {
	if !s.opts.FolderOrder || after == "" {
		return true
	}
	return strings.HasPrefix(after, prefix) && !slices.ContainsFunc(keys, func(k string) bool { return strings.HasPrefix(k, after+"/") })
}

// listResumes checks that a listing that is resumed after each key yields every key once,
// although the key that it resumes at was deleted.
func (s *suite) listResumes(ctx context.Context, b bucket.Bucket) error {
	keys := []string{"r/log/1/a", "r/log/1/b", "r/log/2/a", "r/log-2/1/a", "r/log.3/1/a", "r/logs/1/a"}
	if err := putAll(ctx, b, keys); err != nil {
		return err
	}
	var got []string
	for after := ""; len(got) <= len(keys); {
		rest, err := list(ctx, b, "r/", after)
		if err != nil {
			return err
		}
		if len(rest) == 0 {
			break
		}
		after, got = rest[0], append(got, rest[0])
		if len(got)%2 == 1 {
			if err := b.Delete(ctx, []string{after}); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(keys, s.compare)
	return same("a resumed listing", got, keys)
}

// partsStop checks that Parts hands on nothing after its context has ended.
func (s *suite) partsStop(ctx context.Context, b bucket.Bucket) error {
	if err := put(ctx, b, "p/x", random(1, 300)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	calls := 0
	err := b.Parts(ctx, "p/x", 0, []int64{100, 100, 100}, bucket.Fresh, func(int, []byte) {
		calls++
		cancel()
	})
	if calls != 1 || !errors.Is(err, bucket.ErrUnavailable) {
		return fmt.Errorf("after a cancel in the first part: got %d parts and error %w, want 1 part and ErrUnavailable", calls, err)
	}
	return nil
}
