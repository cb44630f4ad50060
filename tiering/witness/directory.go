package witness

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/varve-io/varve/tiering/bucket"
)

// directory is the root of a bucket that is a folder; its own files lie in .varve.
type directory string

func (d directory) List(ctx context.Context, prefix string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		var all []bucket.Info
		err := filepath.WalkDir(string(d), func(path string, e fs.DirEntry, err error) error {
			key, _ := filepath.Rel(string(d), path)
			switch key = filepath.ToSlash(key); {
			case errors.Is(err, fs.ErrNotExist):
				return nil // removed meanwhile
			case err != nil:
				return err
			case e.IsDir() && e.Name() == "lost+found":
				return fs.SkipDir // it belongs to the file system
			case e.IsDir() && (key == ".varve" || key != "." && !strings.HasPrefix(key+"/", prefix) && !strings.HasPrefix(prefix, key+"/")):
				return fs.SkipDir
			case e.IsDir() || !strings.HasPrefix(key, prefix):
				return ctx.Err()
			}
			info, err := e.Info()
			if err == nil {
				all = append(all, bucket.Info{Key: key, Size: info.Size()})
			}
			return nil
		})
		if err != nil {
			yield(bucket.Info{}, err)
			return
		}
		slices.SortFunc(all, func(a, b bucket.Info) int { return strings.Compare(a.Key, b.Key) })
		for _, info := range all {
			if !yield(info, nil) {
				return
			}
		}
	}
}

func (d directory) Read(_ context.Context, key string, to io.Writer) error {
	f, err := os.Open(filepath.Join(string(d), filepath.FromSlash(key)))
	if errors.Is(err, fs.ErrNotExist) {
		return missing(key)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(to, f)
	return err
}

func (d directory) Remove(_ context.Context, keys []string) error {
	for _, key := range keys {
		if err := os.Remove(filepath.Join(string(d), filepath.FromSlash(key))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
