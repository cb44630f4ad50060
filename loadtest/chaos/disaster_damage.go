package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	miniogo "github.com/minio/minio-go/v7"

	"github.com/varve-io/varve/infra/store"
)

// object reads one, with a client that shares nothing with the brokers'.
func (d *disaster) object(ctx context.Context, key string) (data []byte, info miniogo.ObjectInfo, err error) {
	c, err := d.source.Client()
	if err != nil {
		return nil, info, err
	}
	o, err := c.GetObject(ctx, bucket, prefix+"/"+key, miniogo.GetObjectOptions{})
	if err != nil {
		return nil, info, err
	}
	defer func() { _ = o.Close() }()
	if data, err = io.ReadAll(o); err == nil {
		info, err = o.Stat()
	}
	return data, info, err
}

var segmentKey = regexp.MustCompile(`"key":"(streams/[^"]+)"`)

// newest finds the newest manifest of a stream of one shard, and the segments that it names:
// others may be garbage.
func (d *disaster) newest(ctx context.Context, name string) (manifest string, segments []string, err error) {
	if manifest, err = lastKey(ctx, d.source, "manifests/"+name+"/"); err != nil {
		return "", nil, err
	}
	data, _, err := d.object(ctx, manifest)
	for _, found := range segmentKey.FindAllSubmatch(data, -1) {
		segments = append(segments, string(found[1]))
	}
	return manifest, segments, err
}

// lastKey returns the highest key in a folder.
func lastKey(ctx context.Context, s *store.Server, folder string) (key string, err error) {
	c, err := s.Client()
	if err != nil {
		return "", err
	}
	for o := range c.ListObjects(ctx, bucket, miniogo.ListObjectsOptions{Prefix: prefix + "/" + folder, Recursive: true}) {
		if o.Err != nil {
			return "", o.Err
		}
		key = max(key, strings.TrimPrefix(o.Key, prefix+"/"))
	}
	return key, nil
}

// flip changes one byte, as rot does, of the first of some objects that holds a text: there,
// or anywhere if that is empty. It returns the object's key, and what changes it back.
func (d *disaster) flip(ctx context.Context, text string, keys ...string) (string, func() error, error) {
	c, err := d.source.Client()
	if err != nil {
		return "", nil, err
	}
	for _, key := range keys {
		data, info, err := d.object(ctx, key)
		if err != nil {
			return "", nil, err
		}
		at, bit := bytes.Index(data, []byte(text)), byte(1)<<d.random.IntN(8)
		if at < 0 {
			continue
		}
		if text == "" {
			at = d.random.IntN(len(data))
		}
		turn := func() error {
			data[at] ^= bit
			_, err := c.PutObject(ctx, bucket, prefix+"/"+key, bytes.NewReader(data), int64(len(data)), miniogo.PutObjectOptions{UserMetadata: info.UserMetadata})
			return err
		}
		return key, turn, turn()
	}
	return "", nil, fmt.Errorf("none of %d objects holds %q", len(keys), text)
}

// names reports whether an error says which object is damaged.
func names(err error, key string) error {
	switch {
	case err == nil:
		return errors.New("nobody noticed")
	case !strings.Contains(err.Error(), key):
		return fmt.Errorf("%s is not named: %w", key, err)
	}
	return nil
}

// damages checks that fsck finds a flipped bit in any kind of object, and that a restore loses
// nothing if the object can be derived from others.
func (d *disaster) damages(ctx context.Context, c *Cluster) error {
	manifest, segments, manifestErr := d.newest(ctx, smallName(0))
	root, rootErr := lastKey(ctx, d.source, "roots/")
	journal, journalErr := lastKey(ctx, d.source, "journal/")
	plan, _, err := c.Brokers[0].Restore(ctx, "--dry-run", "--json")
	if err = errors.Join(manifestErr, rootErr, journalErr, err); err != nil {
		return err
	}
	for _, object := range []struct {
		kind, text string
		keys       []string
		derivable  bool
	}{
		{"a segment", "", segments, false},
		{"a manifest", "", []string{manifest}, true},
		{"the newest root", "generation", []string{root}, true},
		{"the journal", "", []string{journal}, true},
	} {
		key, heal, err := d.flip(ctx, object.text, object.keys...)
		if err != nil {
			return err
		}
		found, _, err := c.Brokers[0].Command(ctx, "fsck", "--from", d.source.URL(bucket, prefix))
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, found)
		}
		d.expect(names(err, key), "one byte of %s is flipped: fsck says which object", object.kind)
		if object.derivable {
			d.expect(d.samePlan(ctx, c, key, plan), "one byte of %s is flipped: a restore finds the same records", object.kind)
		}
		if err := heal(); err != nil {
			return err
		}
	}
	return nil
}

// firstRoot is the only root without a draft from which a restore could take it.
const firstRoot = "roots/0000000000000001-0000000000000001"

// samePlan compares the output of a dry run of the restore with that before an object was damaged.
func (d *disaster) samePlan(ctx context.Context, c *Cluster, damaged, want string) error {
	got, _, err := c.Brokers[0].Restore(ctx, "--dry-run", "--json")
	if damaged == firstRoot && names(err, damaged) == nil { // Follow the advice of the refusal.
		got, _, err = c.Brokers[0].Restore(ctx, "--dry-run", "--json", "--accept-loss")
	}
	if err != nil || got == want {
		return err
	}
	only := func(in, other string) []string {
		return slices.DeleteFunc(strings.Fields(in), func(line string) bool { return strings.Contains(other, line) })
	}
	return fmt.Errorf("got the shards %s, want %s", only(got, want), only(want, got))
}
