package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/minio/minio-go/v7"
)

// A slice is a range of one stream's records in a pack, which is an object that streams share.
type slice struct {
	stream      string
	first, next int64
}

// archived returns how many of a stream's records the bucket holds: those of its newest manifest,
// and those in packs that follow them without a gap.
func (s *Stage) archived(ctx context.Context, stream string) (int64, error) {
	end, err := s.manifested(ctx, stream)
	if err != nil {
		return 0, err
	}
	all, err := s.slices(ctx)
	return extend(end, stream, all), err
}

// extend returns the offset up to which a stream's slices continue from end.
func extend(end int64, stream string, all []slice) int64 {
	for _, s := range all {
		if s.stream == stream && s.first <= end && end < s.next {
			return extend(s.next, stream, all)
		}
	}
	return end
}

// slices downloads every pack and lists its slices.
func (s *Stage) slices(ctx context.Context) (all []slice, err error) {
	client, err := s.store.Client()
	if err != nil {
		return nil, err
	}
	for info := range client.ListObjects(ctx, bucket, minio.ListObjectsOptions{Prefix: prefix + "/packs/", Recursive: true}) {
		if info.Err != nil {
			return nil, fmt.Errorf("list the packs: %w", info.Err)
		}
		if !strings.HasSuffix(info.Key, ".pack") {
			continue
		}
		found, err := downloadDirectory(ctx, client, info.Key)
		if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchKey { // Garbage collection goes on meanwhile.
			return nil, fmt.Errorf("read %s: %w", info.Key, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

func downloadDirectory(ctx context.Context, client *minio.Client, key string) ([]slice, error) {
	object, err := client.GetObject(ctx, bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer func() { _ = object.Close() }()
	pack, err := io.ReadAll(object)
	if err != nil {
		return nil, err
	}
	return directory(pack)
}

// directory decodes the directory of a pack. It follows the layout that package tiering/pack
// documents, and uses none of the server's code.
func directory(pack []byte) (all []slice, err error) {
	const footerSize, sameShard, sameRow, namesPack = 8 + 7*4, 1, 2, 8
	footer := fields{rest: pack[max(0, len(pack)-footerSize):]}
	magic := string(footer.take(8))
	footer.take(4) // version
	pages, table := footer.number(4), footer.number(4)
	footer.take(8) // checksum of the table, number of entries
	size := footer.number(4)
	if magic != "VARVEPAK" || size != int64(len(pack)) || pages > table || table > size {
		return nil, errors.New("the footer does not match the object")
	}
	var s slice
	for f := (fields{rest: pack[pages:table]}); len(f.rest) > 0; {
		flags := f.number(1)
		if flags&sameShard == 0 {
			s.stream = string(f.take(f.number(2))) + "/" + string(f.take(f.number(2)))
			f.take(8 + 4) // incarnation, shard
		}
		if flags&sameRow == 0 {
			f.take(f.number(4))
		}
		if flags&namesPack != 0 {
			f.take(4 + 1 + 8 + 16)
		}
		f.take(2 + 12*8) // from the level to the next LSN
		s.first, s.next = f.number(8), f.number(8)
		f.take(4*8 + 2*4)        // from the first append time to the checksum of the state
		f.take(f.number(4) * 24) // blocks
		if f.truncated {
			return nil, errors.New("an entry of the directory is truncated")
		}
		all = append(all, s)
	}
	return all, nil
}

// fields reads consecutive fields. Those beyond the end are empty.
type fields struct {
	rest      []byte
	truncated bool
}

func (f *fields) take(size int64) (field []byte) {
	if size > int64(len(f.rest)) {
		f.rest, f.truncated = nil, true
		return nil
	}
	field, f.rest = f.rest[:size], f.rest[size:]
	return field
}

func (f *fields) number(size int64) int64 {
	var padded [8]byte
	copy(padded[:], f.take(size))
	return int64(binary.LittleEndian.Uint64(padded[:]))
}
