package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
	"unsafe"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
)

// The functions in this file read shared objects. The error for an object that does not exist is
// a [bucket.ErrNotExist], and for one that does not verify a [*DamagedError].

// ListPacks lists the packs, index parts and drafts below a prefix, which is [pack.Folder] or a
// [pack.Prefix], in the order of [pack.Key.Compare]. Other keys are left out.
func (s *Store) ListPacks(ctx context.Context, prefix string) (refs []pack.Ref, err error) {
	for info, err := range s.bucket.List(ctx, prefix, "") {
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

// ListRoots lists the published roots of all generations, oldest first.
func (s *Store) ListRoots(ctx context.Context) (ids []pack.RootID, err error) {
	for info, err := range s.bucket.List(ctx, pack.RootFolder, "") {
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

// HasRoot asks by key whether a root is published.
func (s *Store) HasRoot(ctx context.Context, id pack.RootID) (bool, error) {
	return s.hasObject(ctx, id.String())
}

func (s *Store) hasObject(ctx context.Context, key string) (bool, error) {
	_, err := retry(ctx, s, s.opt.FetchFor, func() (struct{}, error) {
		ctx, cancel := context.WithTimeout(ctx, s.opt.GetTimeout)
		defer cancel()
		_, err := s.bucket.Head(ctx, key)
		return struct{}{}, err
	}, untilRefused(), s.countGetRetry)
	if missing(err) {
		return false, nil
	}
	return err == nil, err
}

// LoadRoot reads a published root.
func (s *Store) LoadRoot(ctx context.Context, id pack.RootID) (*pack.Root, error) {
	return s.loadRoot(ctx, id.String(), func(r *pack.Root) bool { return r.Published() == id })
}

// LoadDraft reads a root under the key that the catalog names.
func (s *Store) LoadDraft(ctx context.Context, key pack.Key) (*pack.Root, error) {
	return s.loadRoot(ctx, key.String(), func(r *pack.Root) bool { return r.Draft() == key })
}

func (s *Store) loadRoot(ctx context.Context, key string, expected func(*pack.Root) bool) (root *pack.Root, err error) {
	b, err := s.downloads.Load(ctx, key, pack.MaxRoot)
	if err == nil {
		root, err = pack.DecodeRoot(b)
	}
	if err == nil && !expected(root) {
		err = meta.Errorf(meta.ErrCorrupt, "it is the root %s", root.Draft())
	}
	if err != nil {
		return nil, s.name(err, &meta.SegmentRef{Key: key}, 0, int64(len(b)), 0, 0)
	}
	return root, nil
}

func (s *Store) countGetRetry(error, time.Duration) { s.count.getRetries.Add(1) }

// readPacked downloads and checks a range of a shared object, without any cache.
func (s *Store) readPacked(ctx context.Context, key pack.Key, at, n int64, check func([]byte) error) ([]byte, error) {
	b, err := s.downloads.Download(ctx, key.String(), at, n, check)
	return b, s.name(err, &meta.SegmentRef{Key: key.String()}, at, n, 0, 0)
}

// LoadPart reads all entries of an index part with one request.
func (s *Store) LoadPart(ctx context.Context, ref pack.PartRef) (entries []pack.Entry, err error) {
	_, err = s.readPacked(ctx, ref.Key, 0, ref.Size, func(b []byte) (err error) {
		entries, err = ref.Decode(b)
		return err
	})
	return entries, err
}

// LoadDirectory returns the directory of a pack, of which it needs the key and the size. That takes
// one request, or two if the directory exceeds [pack.TailSize]. The entries are cached and read-only.
func (s *Store) LoadDirectory(ctx context.Context, ref pack.Ref) ([]pack.Entry, error) {
	return s.cachedEntries(ctx, directoryKey(ref.Key), func(ctx context.Context) (entries []pack.Entry, err error) {
		for n := min(ref.Size, pack.TailSize); ; {
			_, err = s.readPacked(ctx, ref.Key, ref.Size-n, n, func(b []byte) (err error) {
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
func (s *Store) ScanPack(ctx context.Context, ref pack.Ref) (entries []pack.Entry, complete bool, err error) {
	data, err := s.LoadPack(ctx, ref)
	if err != nil {
		return nil, false, err
	}
	entries, complete = pack.Scan(ref.Key, data)
	return entries, complete, nil
}

// LoadPack returns the bytes of a whole pack, unverified. [pack.Entry.In] verifies each slice by
// itself, so that a damaged one spoils no other. Of an object that is larger than any pack, it
// returns only as much as a pack can have.
func (s *Store) LoadPack(ctx context.Context, ref pack.Ref) ([]byte, error) {
	if ref.Size == 0 { // An empty range is read without a request, which would hide a removal.
		if present, err := s.hasObject(ctx, ref.Key.String()); !present {
			return nil, cmp.Or(err, meta.Errorf(bucket.ErrNotExist, "pack %s does not exist", ref.Key))
		}
	}
	return s.readPacked(ctx, ref.Key, 0, min(ref.Size, pack.MaxBytes), func([]byte) error { return nil })
}

// LoadSlice reads and verifies one slice with at most one request.
func (s *Store) LoadSlice(ctx context.Context, e *pack.Entry) (slice *pack.Slice, err error) {
	if e.BodyLen() == 0 {
		return &pack.Slice{Entry: *e}, nil
	}
	_, err = s.readPacked(ctx, e.Pack, e.At, e.BodyLen(), func(b []byte) (err error) {
		slice, err = e.Open(b)
		return err
	})
	return slice, err
}

// indexEntries returns a shard's entries in the index of a root. They are read-only. It costs at
// most one request once the part's table is cached.
func (s *Store) indexEntries(ctx context.Context, root *pack.Root, shard meta.ShardID) ([]pack.Entry, error) {
	part := root.PartOf(shard)
	if part == nil {
		return nil, nil
	}
	key := part.Key.String()
	p, _, err := s.cache.Get(ctx, download.CacheKey{Object: key, At: part.TableAt}, func(ctx context.Context) (download.Piece, error) {
		var table pack.Table
		b, err := s.readPacked(ctx, part.Key, part.TableAt, part.Size-part.TableAt, func(b []byte) (err error) {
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
	entries, err := s.cachedEntries(ctx, download.CacheKey{Object: key, At: page.At}, func(ctx context.Context) (entries []pack.Entry, err error) {
		_, err = s.readPacked(ctx, part.Key, page.At, int64(page.Len), func(b []byte) (err error) {
			entries, err = page.Decode(b)
			return err
		})
		return entries, err
	})
	return pack.Of(entries, shard), err
}

func directoryKey(key pack.Key) download.CacheKey {
	return download.CacheKey{Object: key.String(), At: -1}
}

// cachedEntries returns entries through the memory cache. They never reach the disk's cache,
// from which a purge could not remove one stream's rows.
func (s *Store) cachedEntries(ctx context.Context, key download.CacheKey, load func(context.Context) ([]pack.Entry, error)) ([]pack.Entry, error) {
	p, _, err := s.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) {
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
