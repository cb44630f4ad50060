package tiering

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/stall"
	"github.com/varve-io/varve/tiering/pack"
)

// NewPackKey returns an unused key in the generation of the store's claim. See [pack.Key] for the number.
func (s *Store) NewPackKey(kind pack.Kind, number uint64) (pack.Key, error) {
	generation := s.Generation()
	if generation == 0 {
		return pack.Key{}, meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", s.bucket.Location())
	}
	id, err := s.newID()
	return pack.Key{Generation: generation, Kind: kind, Number: number, ID: id}, err
}

// UploadPack stores a leader's slices as one pack. The caller has checked the claim, and the
// generation has its root and its level marker.
//
// It tries until ctx ends or the bucket keeps refusing, and once under a [Supervised] context.
// Each attempt has a new key. One that is stored although it failed holds harmless duplicates.
func (s *Store) UploadPack(ctx context.Context, content []*pack.Slice) (pack.Ref, error) {
	data, directory, err := pack.Encode(pack.Key{}, content)
	if err != nil {
		return pack.Ref{}, err
	}
	key, err := s.putShared(ctx, data, func() (pack.Key, error) { return s.NewPackKey(pack.Uploaded, uint64(s.opt.Now().UnixMicro())) })
	if err != nil {
		return pack.Ref{}, err
	}
	s.count.uploads.Add(1)
	s.count.uploadBytes.Add(uint64(len(data)))
	ref := pack.Ref{Key: key, Size: int64(len(data)), Slices: len(directory), Time: meta.Micros(key.Number)}
	s.addUpload(ref, directory)
	return ref, nil
}

// PutPack stores slices as a pack under a key from [Store.NewPackKey], and returns its directory.
// It retries like [Store.UploadPack], but under the same key.
func (s *Store) PutPack(ctx context.Context, key pack.Key, content []*pack.Slice) (pack.Ref, []pack.Entry, error) {
	if !key.Kind.IsPack() {
		return pack.Ref{}, nil, meta.Invalidf("%s is not the key of a pack", key)
	}
	data, directory, err := pack.Encode(key, content)
	if err == nil {
		_, err = s.putShared(ctx, data, fixedKey(key))
	}
	if err != nil {
		return pack.Ref{}, nil, err
	}
	return pack.Ref{Key: key, Size: int64(len(data)), Slices: len(directory), Time: meta.Micros(s.opt.Now().UnixMicro())}, directory, nil
}

// PutParts stores sorted entries as index parts of at most [pack.PartSize], under new keys for the
// root of the given number.
func (s *Store) PutParts(ctx context.Context, number uint64, entries []pack.Entry) (parts []pack.PartRef, err error) {
	for _, run := range pack.Split(entries, pack.PartSize) {
		key, err := s.NewPackKey(pack.Part, number)
		if err != nil {
			return nil, err
		}
		data, ref, err := pack.EncodePart(key, run)
		if err == nil {
			_, err = s.putShared(ctx, data, fixedKey(key))
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, ref)
	}
	return parts, nil
}

// PutDraft stores a root under [pack.Root.Draft], where the catalog can name it.
func (s *Store) PutDraft(ctx context.Context, root *pack.Root) error {
	data, err := root.Encode()
	if err == nil {
		_, err = s.putShared(ctx, data, fixedKey(root.Draft()))
	}
	return err
}

// PutRoot stores a committed root under [pack.Root.Published]. It can be repeated. The error is a
// [meta.ErrConflict] if another root has that number.
func (s *Store) PutRoot(ctx context.Context, root *pack.Root) error {
	data, err := root.Encode()
	if err != nil {
		return err
	}
	return s.putSmall(ctx, root.Published().String(), data)
}

func fixedKey(key pack.Key) func() (pack.Key, error) {
	return func() (pack.Key, error) { return key, nil }
}

// largePack is the size above which the compactor sends a pack over several connections.
const largePack = 16 << 20

// putShared uploads an object under a key that no other writer uses. It calls newKey for each attempt.
func (s *Store) putShared(ctx context.Context, data []byte, newKey func() (pack.Key, error)) (pack.Key, error) {
	sum := crc.Sum(data)
	var key pack.Key
	op := func() (_ pack.Key, err error) {
		if key, err = newKey(); err != nil {
			return key, err
		}
		ctx, cancel := stall.WithTimeout(ctx, s.opt.UploadTimeout)
		defer cancel()
		parallel := key.Kind == pack.Rewritten && len(data) > largePack
		info, err := s.bucket.Put(ctx, key.String(), bucket.Bytes(data), bucket.PutOptions{CRC32C: &sum, Parallel: parallel})
		if err == nil && (info.Size != int64(len(data)) || info.CRC32C != sum) {
			err = meta.Errorf(meta.ErrCorrupt, "upload of %s: the store holds %d bytes with checksum %08x, but %d bytes with checksum %08x were sent", key, info.Size, info.CRC32C, len(data), sum)
		}
		return key, err
	}
	temporary := untilRefused()
	return retry(ctx, s, 0, op, func(err error) bool { return temporary(err) || errors.Is(err, meta.ErrCorrupt) }, func(err error, wait time.Duration) {
		s.count.uploadRetries.Add(1)
		if f := s.opt.Events.UploadRetry; f != nil {
			f(key.String(), err, wait)
		}
	})
}
