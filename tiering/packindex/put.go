package packindex

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// NewKey returns an unused key in the generation of the store's claim. See [pack.Key] for the number.
func (x *Index) NewKey(kind pack.Kind, number uint64) (pack.Key, error) {
	generation := x.claim.Generation()
	if generation == 0 {
		return pack.Key{}, meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", x.bucket.Location())
	}
	id, err := x.objects.NewID()
	return pack.Key{Generation: generation, Kind: kind, Number: number, ID: id}, err
}

// UploadPack stores a leader's slices as one pack. The caller has checked the claim, and the
// generation has its root and its level marker.
//
// It tries until ctx ends or the bucket keeps refusing, and once under a supervised context.
// Each attempt has a new key. One that is stored although it failed holds harmless duplicates.
func (x *Index) UploadPack(ctx context.Context, content []*pack.Slice) (pack.Ref, error) {
	data, directory, err := pack.Encode(pack.Key{}, content)
	if err != nil {
		return pack.Ref{}, err
	}
	key, err := x.objects.Upload(ctx, data, func() (pack.Key, error) { return x.NewKey(pack.Uploaded, uint64(x.opt.Now().UnixMicro())) })
	if err != nil {
		return pack.Ref{}, err
	}
	x.objects.CountUpload(int64(len(data)))
	ref := pack.Ref{Key: key, Size: int64(len(data)), Slices: len(directory), Time: meta.Micros(key.Number)}
	x.addUpload(ref, directory)
	return ref, nil
}

// PutPack stores slices as a pack under a key from [Index.NewKey], and returns its directory.
// It retries like [Index.UploadPack], but under the same key.
func (x *Index) PutPack(ctx context.Context, key pack.Key, content []*pack.Slice) (pack.Ref, []pack.Entry, error) {
	if !key.Kind.IsPack() {
		return pack.Ref{}, nil, meta.Invalidf("%s is not the key of a pack", key)
	}
	data, directory, err := pack.Encode(key, content)
	if err == nil {
		_, err = x.objects.Upload(ctx, data, fixedKey(key))
	}
	if err != nil {
		return pack.Ref{}, nil, err
	}
	return pack.Ref{Key: key, Size: int64(len(data)), Slices: len(directory), Time: meta.Micros(x.opt.Now().UnixMicro())}, directory, nil
}

// PutParts stores sorted entries as index parts of at most [pack.PartSize], under new keys for the
// root of the given number.
func (x *Index) PutParts(ctx context.Context, number uint64, entries []pack.Entry) (parts []pack.PartRef, err error) {
	for _, run := range pack.Split(entries, pack.PartSize) {
		key, err := x.NewKey(pack.Part, number)
		if err != nil {
			return nil, err
		}
		data, ref, err := pack.EncodePart(key, run)
		if err == nil {
			_, err = x.objects.Upload(ctx, data, fixedKey(key))
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, ref)
	}
	return parts, nil
}

// PutDraft stores a root under [pack.Root.Draft], where the catalog can name it.
func (x *Index) PutDraft(ctx context.Context, root *pack.Root) error {
	data, err := root.Encode()
	if err == nil {
		_, err = x.objects.Upload(ctx, data, fixedKey(root.Draft()))
	}
	return err
}

// PutRoot stores a committed root under [pack.Root.Published]. It can be repeated. The error is a
// [meta.ErrConflict] if another root has that number.
func (x *Index) PutRoot(ctx context.Context, root *pack.Root) error {
	data, err := root.Encode()
	if err != nil {
		return err
	}
	return x.objects.PutSmall(ctx, root.Published().String(), data)
}

func fixedKey(key pack.Key) func() (pack.Key, error) {
	return func() (pack.Key, error) { return key, nil }
}
