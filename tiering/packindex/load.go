package packindex

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"unsafe"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
)

// The functions in this file read shared objects. The error for an object that does not exist is
// a [bucket.ErrNotExist], and for one that does not verify the result of [Objects.Damaged].

// ListPacks lists the packs, index parts and drafts below a prefix, which is [pack.Folder] or a
// [pack.Prefix], in the order of [pack.Key.Compare]. Other keys are left out.
func (x *Index) ListPacks(ctx context.Context, prefix string) (refs []pack.Ref, err error) {
	for info, err := range x.bucket.List(ctx, prefix, "") {
		if err != nil {
			return nil, err
		}
		if key, err := pack.ParseKey(info.Key); err == nil {
			refs = append(refs, pack.Ref{Key: key, Size: info.Size})
		}
	}
	slices.SortFunc(refs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	return refs, nil
}

// ListTwice returns the packs that either of two listings shows.
func (x *Index) ListTwice(ctx context.Context, prefix string) (refs []pack.Ref, err error) {
	for range 2 {
		listed, err := x.ListPacks(ctx, prefix)
		if err != nil {
			return nil, err
		}
		refs = append(refs, slices.DeleteFunc(listed, func(r pack.Ref) bool { return !r.Key.Kind.IsPack() })...)
	}
	slices.SortFunc(refs, func(a, b pack.Ref) int { return a.Key.Compare(b.Key) })
	return slices.CompactFunc(refs, func(a, b pack.Ref) bool { return a.Key == b.Key }), nil
}

// ListRoots lists the published roots of all generations, oldest first.
func (x *Index) ListRoots(ctx context.Context) (ids []pack.RootID, err error) {
	for info, err := range x.bucket.List(ctx, pack.RootFolder, "") {
		if err != nil {
			return nil, err
		}
		if id, err := pack.ParseRootID(info.Key); err == nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, pack.RootID.Compare)
	return ids, nil
}

// NewestGeneration returns the highest generation that has a root or a level marker, or 0.
func (x *Index) NewestGeneration(ctx context.Context) (generation uint32, err error) {
	markers, err := x.claim.Markers(ctx)
	if err != nil {
		return 0, err
	}
	roots, err := x.ListRoots(ctx)
	for _, id := range roots {
		markers = append(markers, id.Generation)
	}
	return slices.Max(append(markers, 0)), err
}

// HasRoot asks by key whether a root is published.
func (x *Index) HasRoot(ctx context.Context, id pack.RootID) (bool, error) {
	return x.objects.Exists(ctx, id.String())
}

// LoadRoot reads a published root.
func (x *Index) LoadRoot(ctx context.Context, id pack.RootID) (*pack.Root, error) {
	return x.loadRoot(ctx, id.String(), func(r *pack.Root) bool { return r.Published() == id })
}

// LoadDraft reads a root under the key that the catalog names.
func (x *Index) LoadDraft(ctx context.Context, key pack.Key) (*pack.Root, error) {
	return x.loadRoot(ctx, key.String(), func(r *pack.Root) bool { return r.Draft() == key })
}

func (x *Index) loadRoot(ctx context.Context, key string, expected func(*pack.Root) bool) (root *pack.Root, err error) {
	b, err := x.downloads.Load(ctx, key, pack.MaxRoot)
	if err == nil {
		root, err = pack.DecodeRoot(b)
	}
	if err == nil && !expected(root) {
		err = meta.Errorf(meta.ErrCorrupt, "it is the root %s", root.Draft())
	}
	if err != nil {
		return nil, x.named(err, key, 0, int64(len(b)))
	}
	return root, nil
}

// Read downloads and checks a range of a shared object, without any cache.
func (x *Index) Read(ctx context.Context, key pack.Key, at, n int64, check func([]byte) error) ([]byte, error) {
	b, err := x.downloads.Download(ctx, key.String(), at, n, check)
	return b, x.named(err, key.String(), at, n)
}

// LoadPart reads all entries of an index part with one request.
func (x *Index) LoadPart(ctx context.Context, ref pack.PartRef) (entries []pack.Entry, err error) {
	_, err = x.Read(ctx, ref.Key, 0, ref.Size, func(b []byte) (err error) {
		entries, err = ref.Decode(b)
		return err
	})
	return entries, err
}

// LoadDirectory returns the directory of a pack, of which it needs the key and the size. That takes
// one request, or two if the directory exceeds [pack.TailSize]. The entries are cached and read-only.
func (x *Index) LoadDirectory(ctx context.Context, ref pack.Ref) ([]pack.Entry, error) {
	return x.cachedEntries(ctx, directoryKey(ref.Key), func(ctx context.Context) (entries []pack.Entry, err error) {
		for n := min(ref.Size, pack.TailSize); ; {
			_, err = x.Read(ctx, ref.Key, ref.Size-n, n, func(b []byte) (err error) {
				entries, err = pack.ParseDirectory(ref.Key, b, ref.Size)
				return err
			})
			short, ok := errors.AsType[*pack.ShortTail](err)
			if !ok {
				return entries, err
			}
			n = short.Need
		}
	})
}

// ScanPack is [pack.Scan] for a pack whose directory is damaged. It downloads the whole pack. The
// entries are read-only.
func (x *Index) ScanPack(ctx context.Context, ref pack.Ref) (entries []pack.Entry, complete bool, err error) {
	data, err := x.LoadPack(ctx, ref)
	if err != nil {
		return nil, false, err
	}
	entries, complete = pack.Scan(ref.Key, data)
	return entries, complete, nil
}

// LoadPack returns the bytes of a whole pack, unverified. [pack.Entry.In] verifies each slice by
// itself, so that a damaged one spoils no other. Of an object that is larger than any pack, it
// returns only as much as a pack can have.
func (x *Index) LoadPack(ctx context.Context, ref pack.Ref) ([]byte, error) {
	if ref.Size == 0 { // An empty range is read without a request, which would hide a removal.
		if present, err := x.objects.Exists(ctx, ref.Key.String()); !present {
			return nil, cmp.Or(err, meta.Errorf(bucket.ErrNotExist, "pack %s does not exist", ref.Key))
		}
	}
	return x.Read(ctx, ref.Key, 0, min(ref.Size, pack.MaxBytes), func([]byte) error { return nil })
}

// packRequest is the most bytes that [Index.LoadPackRange] reads over one connection.
const packRequest = 4 << 20

// LoadPackRange returns n bytes of a pack from an offset on, unverified. [pack.Entry.Open] verifies
// each slice by itself, so that a damaged one spoils no other.
func (x *Index) LoadPackRange(ctx context.Context, key pack.Key, at, n int64) ([]byte, error) {
	unchecked := func([]byte) error { return nil }
	if n <= packRequest {
		return x.Read(ctx, key, at, n, unchecked)
	}
	data := make([]byte, n)
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(pack.MaxBytes / packRequest)
	for from := int64(0); from < n; from += packRequest {
		reads.Go(func() error {
			part, err := x.Read(ctx, key, at+from, min(packRequest, n-from), unchecked)
			copy(data[from:], part)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return data, nil
}

// LoadSlice reads and verifies one slice with at most one request.
func (x *Index) LoadSlice(ctx context.Context, e *pack.Entry) (slice *pack.Slice, err error) {
	if e.BodyLen() == 0 {
		return &pack.Slice{Entry: *e}, nil
	}
	_, err = x.Read(ctx, e.Pack, e.At, e.BodyLen(), func(b []byte) (err error) {
		slice, err = e.Open(b)
		return err
	})
	return slice, err
}

// LoadState reads and verifies the shard's state in a slice. It is nil if the slice has none.
func (x *Index) LoadState(ctx context.Context, e *pack.Entry) ([]byte, error) {
	if e.StateLen == 0 {
		return nil, nil
	}
	return x.Read(ctx, e.Pack, e.BlockAt(len(e.Blocks)), int64(e.StateLen), e.VerifyState)
}

// indexEntries returns a shard's entries in the index of a root. They are read-only. It costs at
// most one request once the part's table is cached.
func (x *Index) indexEntries(ctx context.Context, root *pack.Root, shard meta.ShardID) ([]pack.Entry, error) {
	part := root.PartOf(shard)
	if part == nil {
		return nil, nil
	}
	key := part.Key.String()
	p, _, err := x.cache.Get(ctx, download.CacheKey{Object: key, At: part.TableAt}, func(ctx context.Context) (download.Piece, error) {
		var table pack.Table
		b, err := x.Read(ctx, part.Key, part.TableAt, part.Size-part.TableAt, func(b []byte) (err error) {
			table, err = part.ParseTable(b)
			return err
		})
		return download.Piece{Decoded: table, Cost: 1 + 3*int64(len(b))}, err
	})
	if err != nil {
		return nil, err
	}
	page := p.Decoded.(pack.Table).Find(shard)
	if page == nil {
		return nil, nil
	}
	entries, err := x.cachedEntries(ctx, download.CacheKey{Object: key, At: page.At}, func(ctx context.Context) (entries []pack.Entry, err error) {
		_, err = x.Read(ctx, part.Key, page.At, int64(page.Len), func(b []byte) (err error) {
			entries, err = page.Decode(b)
			return err
		})
		return entries, err
	})
	return pack.Of(entries, shard), err
}

// named reports a corruption as damage to a range of an object. It returns other errors as they are.
func (x *Index) named(err error, key string, at, n int64) error {
	if !errors.Is(err, meta.ErrCorrupt) {
		return err
	}
	return x.objects.Damaged(key, at, n, err)
}

func directoryKey(key pack.Key) download.CacheKey {
	return download.CacheKey{Object: key.String(), At: -1}
}

// cachedEntries returns entries through the memory cache. They never reach the disk's cache,
// from which a purge could not remove one stream's rows.
func (x *Index) cachedEntries(ctx context.Context, key download.CacheKey, load func(context.Context) ([]pack.Entry, error)) ([]pack.Entry, error) {
	p, _, err := x.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) {
		entries, err := load(ctx)
		return entriesPiece(entries), err
	})
	if err != nil {
		return nil, err
	}
	return p.Decoded.([]pack.Entry), nil
}

func entriesPiece(entries []pack.Entry) download.Piece {
	cost := 1 + cap(entries)*int(unsafe.Sizeof(pack.Entry{}))
	for i := range entries {
		e := &entries[i]
		cost += len(e.Shard.Stream.Namespace) + len(e.Shard.Stream.Name) + len(e.Row) + len(e.Blocks)*int(unsafe.Sizeof(pack.Block{}))
	}
	return download.Piece{Decoded: entries, Cost: int64(cost)}
}
