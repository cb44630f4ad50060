package backend

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// reachBaseline is one attempt to finalize the features that the catalog of an earlier release lacks. That cannot be
// undone, so it comes after all checks:
//
//  1. No broker that lacks one of the features is registered.
//  2. The bucket holds the cluster's claim, and has been compared with the catalog.
//  3. The bucket allows the folders that the features use.
//
// The finalization is one transaction, which also notes that a snapshot is due. A kill therefore leaves either the
// old cluster, or one whose next broker takes the snapshot.
func (b *Backend) reachBaseline(ctx context.Context) (waitingFor string, err error) {
	baseline := b.Catalog.Baseline()
	if len(baseline.Missing()) == 0 {
		return "", nil
	}
	if err := baseline.Check(ctx); err != nil {
		if _, earlier := errors.AsType[*catalog.EarlierBrokers](err); earlier {
			err = fmt.Errorf("%w; this broker serves nothing while it waits, so stopping another one can stop the service until all are upgraded", err)
		}
		return catalogWait(err), err
	}
	missing := baseline.Missing()
	if len(missing) == 0 { // Another broker has finalized them.
		return "", nil
	}
	const bucketWait = "waiting for the bucket, which the first start after the upgrade needs"
	if err := b.Bucket.Err(); err != nil {
		return bucketWait, err
	}
	err = checkFolders(ctx, b.Bucket.meter)
	if errors.Is(err, bucket.ErrRefused) {
		return "", fmt.Errorf("the cluster was not upgraded, because the bucket must allow all requests under %s, and deletes under %s: change its policy and start again: %w",
			strings.Join(baselineFolders(), ", "), tombstoneFolder, err)
	}
	if err != nil {
		return bucketWait, err
	}
	if err := baseline.Finalize(ctx); err != nil {
		return catalogWait(err), err
	}
	b.opts.Logger.Info(fmt.Sprintf("finalized the features of format level %d: releases before 0.5.0 can no longer start in this cluster", catalog.BaselineLevel),
		"features", strings.Join(missing, ", "))
	return "", nil
}

// catalogWait says what a start waits for after an error of [catalog.Baseline], or returns "" if waiting cannot help.
func catalogWait(err error) string {
	if earlier, ok := errors.AsType[*catalog.EarlierBrokers](err); ok {
		return "waiting for brokers of an earlier release to stop: " + earlier.Names()
	}
	if errors.Is(err, meta.ErrConflict) {
		return "waiting for other brokers to finish their registration"
	}
	return ""
}

// tombstoneFolder is written by every release, but the first ones deleted nothing there.
const tombstoneFolder = "tombstones/"

// baselineFolders returns the folders that the first release did not use, and that a bucket's policy may exclude.
func baselineFolders() []string {
	return []string{pack.Folder, pack.RootFolder, journal.Folder, owner.Folder}
}

// checkFolders sends the requests that a cluster at the baseline needs and an earlier one may never have sent.
func checkFolders(ctx context.Context, b bucket.Bucket) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for _, folder := range baselineFolders() {
		if err := probeFolder(ctx, b, folder); err != nil {
			return err
		}
	}
	return b.Delete(ctx, []string{tombstoneFolder + tiering.FolderProbe})
}

// probeFolder lists a folder, and writes, reads and deletes an object in it.
func probeFolder(ctx context.Context, b bucket.Bucket, folder string) error {
	const text = "probe\n"
	key := folder + tiering.FolderProbe
	for _, err := range b.List(ctx, folder, "") {
		if err != nil {
			return err
		}
		break
	}
	// Without this first delete, a bucket that refuses deletes would keep the object.
	if err := b.Delete(ctx, []string{key}); err != nil {
		return err
	}
	if _, err := b.Put(ctx, key, bucket.Bytes([]byte(text)), bucket.PutOptions{}); err != nil {
		return err
	}
	_, _, err := b.Load(ctx, key, int64(len(text)))
	if errors.Is(err, bucket.ErrNotExist) { // Another broker checks the folder too.
		err = nil
	}
	return errors.Join(err, b.Delete(ctx, []string{key}))
}
