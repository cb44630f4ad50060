package doctor

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
	"github.com/varve-io/varve/tiering/bucket/s3"
)

const wrongBucketAdvice = "Correct --objects, or mount the bucket's volume."

// checkBucket checks the permissions on the bucket and its owner. Cluster is the id of the
// running cluster, or "" if none was reached.
func (e *examination) checkBucket(ctx context.Context, cluster string) {
	ctx, cancel := context.WithTimeout(ctx, e.Timeout)
	defer cancel()
	address, err := e.Config.ObjectsOrDefault()
	var at bucket.Location
	if err == nil {
		at, err = bucket.ParseLocation(address)
	}
	if err != nil {
		e.add("bucket", Failed, "Correct --objects.", "%v", err)
		return
	}
	if at.Scheme == "dir" {
		e.checkDirectoryBucket(ctx, at.Path, cluster)
		return
	}
	b, err := s3.Open(ctx, address, s3.Options{})
	if err != nil {
		e.add("bucket", Failed, "Correct --objects or the AWS settings.", "%v", err)
		return
	}
	defer func() { _ = b.Close() }() // Every request has been completed.
	e.checkObjectStore(ctx, b, cluster)
}

func (e *examination) checkDirectoryBucket(ctx context.Context, path, cluster string) {
	const check = "bucket"
	if _, err := probeDirectory(existingAncestor(path)); err != nil {
		e.add(check, Failed, fmt.Sprintf("Make it a writable directory of user %d, or correct --objects.", os.Geteuid()), "cannot use the bucket %s: %v", path, err)
		return
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if e.hasLog() {
			e.add(check, Failed, wrongBucketAdvice, "the bucket %s does not exist, although a broker has run in %s", path, e.Config.Data)
		} else {
			e.ok(check, "the directory %s does not exist yet and can be created", path)
		}
		return
	}
	b, err := dir.OpenReadOnly(path)
	if err != nil {
		e.add(check, Failed, wrongBucketAdvice, "%v", err)
		return
	}
	defer func() { _ = b.Close() }() // It was only read.
	e.ok(check, "the directory %s is writable", path)
	e.checkOwner(ctx, b, cluster)
}

// checkObjectStore tries each kind of request that a server sends, on an object of its own.
func (e *examination) checkObjectStore(ctx context.Context, b bucket.Bucket, cluster string) {
	const check = "bucket"
	if clock, ok := b.(bucket.Clock); ok {
		// If the store does not answer, the requests below report it.
		began := e.Now()
		if theirs, err := clock.Time(ctx); err == nil {
			e.noteClock("the object store", began, theirs)
		}
	}
	key := "doctor/" + rand.Text()
	allowed := true
	try := func(verb, permission string, err error) bool {
		if err != nil {
			allowed = false
			e.add(check, Failed, bucketAdvice(err, permission), "cannot %s objects: %v", verb, err)
		}
		return err == nil
	}
	listErr := listOnce(ctx, b, key)
	if !try("list", "s3:ListBucket", listErr) && !errors.Is(listErr, bucket.ErrDenied) {
		return
	}
	_, putErr := b.Put(ctx, key, bucket.Bytes([]byte(key)), bucket.PutOptions{IfAbsent: true})
	if try("write", "s3:PutObject", putErr) {
		got, err := b.Get(ctx, key, 0, int64(len(key)))
		if err == nil && !bytes.Equal(got, []byte(key)) {
			err = errors.New("the object differs from what was written")
		}
		try("read", "s3:GetObject", err)
		if store, ok := b.(*s3.Bucket); ok && allowed {
			e.checkConditions(ctx, store, key)
		}
	}
	if !errors.Is(putErr, bucket.ErrRefused) { // A write that timed out may have been applied.
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(e.Timeout, 5*time.Second))
		defer cancel()
		try("delete", "s3:DeleteObject", b.Delete(cleanup, []string{key}))
	}
	if !allowed {
		return
	}
	e.ok(check, "%s allows listing, writing, reading and deleting objects", b.Location())
	if versioned, ok := b.(bucket.Versioned); ok {
		if keeps, err := versioned.KeepsOldVersions(ctx); err == nil && keeps {
			e.add(check, Warning, "Add a lifecycle rule that expires noncurrent versions.", "the bucket has versioning, so deleted records stay in it as old versions")
		}
	}
	e.checkOwner(ctx, b, cluster)
}

func listOnce(ctx context.Context, b bucket.Bucket, prefix string) error {
	for _, err := range b.List(ctx, prefix, "") {
		if err != nil {
			return err
		}
	}
	return nil
}

func bucketAdvice(err error, permission string) string {
	switch {
	case errors.Is(err, bucket.ErrDenied):
		return "Check the credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile or a role), and allow them " + permission + " on the bucket and prefix."
	case errors.Is(err, bucket.ErrClock):
		return clockAdvice
	case errors.Is(err, bucket.ErrFull):
		return "Free space in the object store, or raise its quota."
	default:
		return "Check the bucket, endpoint and region in --objects, the credentials, and that this machine can reach the object store."
	}
}

// checkOwner compares the newest claim in the bucket with the data directory and the running cluster.
func (e *examination) checkOwner(ctx context.Context, b bucket.Bucket, cluster string) {
	const check = "bucket"
	claims, err := readClaims(ctx, b)
	if err != nil {
		e.add(check, Failed, "Give Varve a prefix of its own in --objects, and permission to read all of it.", "cannot read the bucket's claims: %v", err)
		return
	}
	if len(claims) == 0 || claims[len(claims)-1].Released {
		if e.hasLog() {
			e.add(check, Failed, wrongBucketAdvice, "no cluster has claimed the bucket, although a broker has run in %s", e.Config.Data)
		} else {
			e.ok(check, "no cluster has claimed the bucket; a new cluster can use it")
		}
		return
	}
	switch owner := claims[len(claims)-1].Cluster.String(); {
	case cluster != "" && cluster != owner:
		e.add(check, Failed, wrongBucketAdvice, "the bucket belongs to cluster %s, but the server is of cluster %s", owner, cluster)
	case cluster == "" && !e.hasLog() && !e.Config.Clustered():
		e.add(check, Failed, "Correct --data, or give a new cluster its own prefix in --objects. If that cluster's machines are lost, run varve restore.",
			"the bucket belongs to cluster %s, but %s holds no data of a cluster", owner, e.Config.Data)
	default:
		e.ok(check, "the bucket belongs to cluster %s", owner)
	}
}

func readClaims(ctx context.Context, b bucket.Bucket) ([]tiering.Claim, error) {
	store, err := tiering.New(tiering.Options{Bucket: b, Cluster: meta.ClusterID{1}}) // Reading claims works with any id.
	if err != nil {
		return nil, err
	}
	claims, err := store.Ownership().Claims(ctx)
	return claims, errors.Join(err, store.Close())
}
