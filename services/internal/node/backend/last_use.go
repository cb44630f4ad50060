package backend

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// lastUseFile is in the data directory. It is only a hint, and is never synced: an earlier version is still true,
// and a missing or damaged one only makes an outdated copy of the bucket harder to recognize.
const lastUseFile = "last-upload.json"

// lastUse says where a broker has used its bucket, and which pack it has uploaded last. No journal entry follows a pack,
// so after a crash only this shows that a copy of the bucket lacks it.
type lastUse struct {
	Cluster  string          `json:"cluster"`
	Location string          `json:"location"`
	Upload   outdated.Upload `json:"upload"`
}

// useRecorder keeps the file of a data directory up to date. It is safe for concurrent use.
type useRecorder struct {
	bucket.Bucket
	path     string // Empty for a broker without a data directory.
	revision *atomic.Int64

	mu  sync.Mutex
	use lastUse
}

// newUseRecorder reads the file. Revision is the newest one that the broker has seen in the catalog.
func newUseRecorder(b bucket.Bucket, data string, cluster meta.ClusterID, revision *atomic.Int64) *useRecorder {
	r := &useRecorder{Bucket: b, revision: revision, use: lastUse{Cluster: cluster.String()}}
	if data == "" {
		return r
	}
	r.path = filepath.Join(data, lastUseFile)
	text, err := os.ReadFile(r.path)
	if err != nil {
		return r
	}
	var stored lastUse
	if json.Unmarshal(text, &stored) == nil && stored.Cluster == r.use.Cluster {
		r.use = stored
	}
	return r
}

// moved reports whether the broker has last used the bucket at another location, and returns its last upload.
func (r *useRecorder) moved() (outdated.Upload, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.use.Upload, r.use.Location != "" && r.use.Location != r.Location()
}

// accept records that the bucket at the present location is the cluster's.
func (r *useRecorder) accept() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.use.Location != r.Location() {
		r.use.Location = r.Location()
		r.storeLocked()
	}
}

func (r *useRecorder) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	before := meta.Revision(r.revision.Load())
	info, err := r.Bucket.Put(ctx, key, body, o)
	if err != nil {
		return info, err
	}
	if isUploadedPack(key) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.use.Upload = outdated.Upload{Key: key, After: before}
		r.storeLocked()
	}
	return info, nil
}

func isUploadedPack(key string) bool {
	parsed, err := pack.ParseKey(key)
	return err == nil && parsed.Kind == pack.Uploaded
}

func (r *useRecorder) storeLocked() {
	if r.path == "" {
		return
	}
	text, _ := json.Marshal(r.use) // It has only strings and a number.
	_ = os.WriteFile(r.path, text, 0o600)
}
