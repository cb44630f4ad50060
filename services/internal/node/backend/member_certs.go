package backend

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/varve-io/varve/meta/etcdkv"
	"github.com/varve-io/varve/sdk/textfile"
)

// decodedCertsDir is in the data directory, and exists only while the catalog member starts.
const decodedCertsDir = "decoded-certs"

// openMember starts this broker's catalog member. For the first requests of a new member, etcd reads the certificate
// files by itself. It takes only paths and knows no byte order mark, so it gets a decoded copy of a file with one.
func (b *Backend) openMember(ctx context.Context) (*etcdkv.Store, error) {
	o := b.memberOptions()
	if o.Network == nil || o.Network.Security == nil {
		return etcdkv.Open(ctx, o)
	}
	dir := filepath.Join(b.opts.Config.Data, decodedCertsDir)
	defer func() { _ = os.RemoveAll(dir) }() // The next start tries again.
	for _, path := range []*string{&o.Network.Certificate, &o.Network.Key, &o.Network.CA} {
		decoded, err := decodedPath(*path, dir)
		if err != nil {
			return nil, fmt.Errorf("preparing %s for the catalog: %w", *path, err)
		}
		*path = decoded
	}
	return etcdkv.Open(ctx, o)
}

// decodedPath returns the path of a file that has the decoded text of another. That is the file itself if possible,
// so that a private key is not copied without need.
func decodedPath(path, dir string) (string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return "", err
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if bytes.Equal(text, stored) {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	copied := filepath.Join(dir, filepath.Base(path))
	return copied, os.WriteFile(copied, text, 0o600)
}
