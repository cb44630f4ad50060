package model

import (
	"bytes"
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
)

// checkHealth waits until every broker is ready and the status shows no problem.
func (r *run) checkHealth() {
	within(r.background, func() {
		for _, b := range r.target.brokers() {
			b.get("/readyz")
		}
		if status := call[v1.ClusterStatusResponse](r, &v1.ClusterStatusRequest{}); len(status.GetBrokers()) != len(r.target.brokers()) {
			notYet("the status is {%v}, want %d brokers", status, len(r.target.brokers()))
		}
		health := call[v1.GetClusterHealthResponse](r, &v1.GetClusterHealthRequest{})
		problems := slices.DeleteFunc(health.GetProblems(), func(problem string) bool {
			return r.restored && !r.inherited && strings.Contains(problem, "varve cluster inherit") ||
				strings.Contains(problem, stalledPrefix) || len(r.rewinds) > 0 && strings.Contains(problem, "has paused the push")
		})
		if len(health.GetShards())+len(problems) > 0 {
			notYet("the status shows %v and the problems %q, want none", health.GetShards(), problems)
		}
	})
}

// sayStatus adds the status to a failed history, because it often names the cause.
func (r *run) sayStatus() {
	ctx, cancel := context.WithTimeout(context.Background(), attemptLimit)
	defer cancel()
	health, err := attempt[v1.GetClusterHealthResponse](ctx, r, r.target.brokers()[0], &v1.GetClusterHealthRequest{})
	must(err)
	r.say("the status shows the shards %v and the problems %q", health.GetShards(), health.GetProblems())
}

func (b broker) get(path string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), attemptLimit)
	defer cancel()
	response, body, err := b.Do(ctx, http.MethodGet, path, nil, nil)
	if err != nil || response.StatusCode != http.StatusOK {
		notYet("%s of broker %s answers %q (error %v), want status 200", path, b.id, body, err)
	}
	return body
}

func (r *run) checkTombstonesWritten() {
	for _, b := range r.target.brokers() {
		if !bytes.Contains(b.get("/metrics"), []byte("\nvarve_unwritten_tombstones 0\n")) {
			notYet("broker %s has unwritten tombstones", b.id)
		}
	}
}

// checkBucket runs fsck beside the cluster. Only a step that has damaged an object may wait for it to pass.
func (r *run) checkBucket() { checkFsck(r.target.bucket()) }

func checkFsck(source tiering.Source) {
	report, _, err := backup.Fsck(context.Background(), source, func() (tiering.FsckOptions, error) { return tiering.FsckOptions{}, nil })
	if must(err); len(report.Findings) > 0 {
		notYet("fsck finds %+v", report.Findings)
	}
}

// objectWith returns the key of an object that contains a text, or "".
func (r *run) objectWith(text string) string {
	own, _ := r.target.buckets()
	objects, err := nodetest.Objects(context.Background(), own)
	must(err)
	for key, content := range objects {
		if bytes.Contains(content, []byte(text)) {
			return key
		}
	}
	return ""
}

func (r *run) checkNoRecords() {
	if key := r.objectWith(marker); key != "" {
		own, _ := r.target.buckets()
		content, _, _ := own.Load(context.Background(), key, 1<<30)
		notYet("object %s still holds the records %s", key, regexp.MustCompile(marker+`\d*`).FindAll(content, 5))
	}
}
