package doctor

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/dir"
)

func options(t *testing.T) Options {
	t.Helper()
	address, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	cfg := &run.Config{
		Broker: "broker-1", Data: filepath.Join(t.TempDir(), "data"), Listen: address, Copies: 3,
		Fsync: "commit", FsyncInterval: time.Second, WALBudget: 64 << 20, SegmentSize: 1 << 20, SegmentAge: time.Minute,
		SweepInterval: time.Minute, ShutdownTimeout: time.Minute, UploadConcurrency: 1, SnapshotKeep: 1,
		Catalog: run.Catalog{Wait: time.Minute, Heartbeat: 100 * time.Millisecond, Election: time.Second, Lease: run.DefaultLease},
	}
	return Options{Config: cfg, Timeout: time.Minute, Now: time.Now}
}

// expect fails unless one finding has the status and the text in its detail or advice.
func expect(t *testing.T, findings []Finding, status Status, text string) {
	t.Helper()
	for _, f := range findings {
		if f.Status == status && strings.Contains(f.Detail+" "+f.Advice, text) {
			return
		}
	}
	t.Errorf("no finding has status %s and the text %q: %+v", status, text, findings)
}

// denying is a bucket that refuses one kind of request.
type denying struct {
	bucket.Bucket
	permission string
}

func (b denying) Put(ctx context.Context, key string, body bucket.Body, o bucket.PutOptions) (bucket.Info, error) {
	if b.permission == "s3:PutObject" {
		return bucket.Info{}, bucket.ErrDenied
	}
	return b.Bucket.Put(ctx, key, body, o)
}

func (b denying) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if b.permission == "s3:GetObject" {
		return nil, bucket.ErrDenied
	}
	return b.Bucket.Get(ctx, key, offset, length)
}

func (b denying) Delete(ctx context.Context, keys []string) error {
	if b.permission == "s3:DeleteObject" {
		return bucket.ErrDenied
	}
	return b.Bucket.Delete(ctx, keys)
}

func TestAMissingPermissionIsNamed(t *testing.T) {
	for _, permission := range []string{"", "s3:PutObject", "s3:GetObject", "s3:DeleteObject"} {
		b, err := dir.OpenPath(t.Context(), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		e := &examination{Options: options(t)}
		e.checkObjectStore(t.Context(), denying{b, permission}, "")
		if permission == "" {
			expect(t, e.findings, OK, "allows listing, writing, reading and deleting")
		} else {
			expect(t, e.findings, Failed, permission)
		}
		for info := range b.List(t.Context(), "", "") {
			if permission != "s3:DeleteObject" {
				t.Errorf("without %q, the object %q was left in the bucket", permission, info.Key)
			}
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestAnObjectStoreThatRefusesTheCredentials(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>")
	}))
	defer store.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	o := options(t)
	o.Config.Objects = "s3://test/varve?region=us-east-1&endpoint=" + store.URL
	findings := Run(t.Context(), o)
	expect(t, findings, Failed, "s3:ListBucket")
	expect(t, findings, Failed, "s3:PutObject")
	expect(t, findings, Failed, "behind that of the object store")
}

func TestAServerThatIsNotReadyOrHasAnotherTime(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, "not ready: the catalog has no leader\nwarning: the log is almost full\n")
	}))
	defer server.Close()
	for skew, status := range map[time.Duration]Status{time.Minute: Warning, time.Hour: Failed} {
		o := options(t)
		o.Server, o.Now = server.URL, func() time.Time { return time.Now().Add(skew) }
		findings := Run(t.Context(), o)
		expect(t, findings, Failed, "is not ready: the catalog has no leader")
		expect(t, findings, Warning, "the log is almost full")
		expect(t, findings, status, "ahead of that of the server")
	}
}

func TestAnotherProgramOnThePort(t *testing.T) {
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	o := options(t)
	o.Config.Listen = other.Listener.Addr().String()
	expect(t, Run(t.Context(), o), Failed, "does not answer as a Varve server")
}

func TestAVolumeThatIsMissingOrTooSmall(t *testing.T) {
	o := options(t)
	o.Config.WALBudget = 1 << 60
	expect(t, Run(t.Context(), o), Warning, "lower --wal-budget")
	if err := os.Symlink(filepath.Join(t.TempDir(), "unmounted"), o.Config.Data); err != nil {
		t.Fatal(err)
	}
	expect(t, Run(t.Context(), o), Failed, "which does not exist")
}
