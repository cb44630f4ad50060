package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	miniogo "github.com/minio/minio-go/v7"
)

// object reads one, with a client that shares nothing with the brokers'.
func (p *Play) object(ctx context.Context, key string) (data []byte, info miniogo.ObjectInfo, err error) {
	c, err := p.store.Client()
	if err != nil {
		return nil, info, err
	}
	o, err := c.GetObject(ctx, bucket, prefix+"/"+key, miniogo.GetObjectOptions{})
	if err != nil {
		return nil, info, err
	}
	defer o.Close()
	if data, err = io.ReadAll(o); err == nil {
		info, err = o.Stat()
	}
	return data, info, err
}

var segmentKey = regexp.MustCompile(`"key":"(streams/[^"]+)"`)

// newest finds the newest manifest of a stream of one shard, and the segments that it names:
// others may be garbage.
func (p *Play) newest(ctx context.Context, name string) (manifest string, segments []string, err error) {
	if manifest, err = p.lastKey(ctx, "manifests/"+name+"/"); err != nil {
		return "", nil, err
	}
	data, _, err := p.object(ctx, manifest)
	for _, found := range segmentKey.FindAllSubmatch(data, -1) {
		segments = append(segments, string(found[1]))
	}
	return manifest, segments, err
}

// lastKey returns the highest key in a folder.
func (p *Play) lastKey(ctx context.Context, folder string) (key string, err error) {
	c, err := p.store.Client()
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
func (p *Play) flip(ctx context.Context, text string, keys ...string) (string, func() error, error) {
	c, err := p.store.Client()
	if err != nil {
		return "", nil, err
	}
	for _, key := range keys {
		data, info, err := p.object(ctx, key)
		if err != nil {
			return "", nil, err
		}
		at, bit := bytes.Index(data, []byte(text)), byte(1)<<p.random.IntN(8)
		if at < 0 {
			continue
		}
		if text == "" {
			at = p.random.IntN(len(data))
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

// damages checks that a restore refuses what it can't verify, and that a look at the whole
// bucket finds any byte that is wrong.
func (p *Play) damages(ctx context.Context, c *Side) error {
	manifest, segments, err := p.newest(ctx, smallName(0))
	if err != nil {
		return err
	}
	_, heal, err := p.flip(ctx, "", manifest)
	if err != nil {
		return err
	}
	_, _, err = p.varve(ctx, c, "restore", "--dry-run")
	p.check(names(err, manifest), "one byte of a manifest is flipped: the restore refuses, and says which object")
	if err := heal(); err != nil {
		return err
	}
	segment, heal, err := p.flip(ctx, "", segments...)
	if err != nil {
		return err
	}
	found, said, err := p.run(ctx, c, "fsck", "--from", p.store.URL(bucket, prefix))
	p.check(names(errors.Join(err, errors.New(found+said)), segment), "one byte of a segment is flipped: fsck says which object")
	if err := heal(); err != nil {
		return err
	}
	return p.damageRoot(ctx, c)
}

// damageRoot checks that a restore refuses a damaged root, although an earlier one may be sound.
func (p *Play) damageRoot(ctx context.Context, c *Side) error {
	newest, err := p.lastKey(ctx, "roots/")
	if err != nil {
		return err
	}
	_, heal, err := p.flip(ctx, "generation", newest)
	if err != nil {
		return err
	}
	_, _, err = p.varve(ctx, c, "restore", "--dry-run")
	p.check(names(err, newest), "one byte of the newest root is flipped: the restore refuses, and says which object")
	return heal()
}
