package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
)

// filterSample has a queue with a filter, which has skipped one job. The list of queues comes from the index.
func filterSample() sample {
	const queue = " @/filtered --group q"
	const work = "queue work" + queue + " --limit 1 --exec cat -> "
	const skipped, selected = " | append @/filtered --header role=agent", " | append @/filtered --header role=user"
	return sample{
		features: []string{"queue-filters", "queue-index"},
		write: lines("stream create @/filtered", "queue configure"+queue+" --filter role=user",
			"a0"+skipped, "u0"+selected, work+"^u0$", "queue list -> @/filtered"),
		views:  []string{"queue describe" + queue},
		verify: lines("queue list -> @/filtered"),
		resume: lines("a1"+skipped, "u1"+selected, work+"^u1$"),
	}
}

// sourceSample has a feed whose patterns have changed, with a finished job and the copy of a purged source.
func sourceSample() sample {
	const queue = " @-sources/all --group q"
	nextJob := func(ctx context.Context, c cli, d *dataset) (id string, err error) {
		r := c.run(ctx, d.expand("queue work"+queue+" --limit 1 --exec env"))
		match := regexp.MustCompile(`VARVE_RECORD_JOB_ID=(\S+)`).FindStringSubmatch(r.out)
		if match == nil {
			return "", errors.Join(r.failure(), fmt.Errorf("%s got no job id", r.command))
		}
		return match[1], r.failure()
	}
	return sample{
		features: []string{"feed-sources", "job-ids"},
		write: action{[]string{
			"namespace create @-sources", "stream create @-sources/all --feed old/*", "stream update @-sources/all --feed new/*",
			"stream create @-sources/new/purged", "secret | append @-sources/new/purged", "eventually read @-sources/all -> secret",
			"stream create @-sources/new/kept", "kept | append @-sources/new/kept", "eventually read @-sources/all -> kept",
			"queue configure" + queue, "stream delete @-sources/new/purged --purge --yes",
		}, func(ctx context.Context, c cli, d *dataset) (err error) {
			d.jobID, err = nextJob(ctx, c, d)
			return err
		}},
		verify: lines(`stream describe @-sources/all -> feed of +\S+/new/\*\n`),
		resume: action{[]string{`read @-sources/all -> ^(kept\n)+$`, "group reset" + queue + " --to start"}, func(ctx context.Context, c cli, d *dataset) error {
			id, err := nextJob(ctx, c, d)
			return errors.Join(err, equal("the id of the first job", id, d.jobID))
		}},
	}
}

// pushHeaderSample has a push with its own header and content type. Its receiver refuses calls without them.
func pushHeaderSample() sample {
	const queue = " @/headed --group q"
	const job = "eventually queue job --json" + queue
	receive := func(w http.ResponseWriter, call *http.Request) {
		if call.Header.Get("X-Key") != "sesame" || call.Header.Get("Content-Type") != "text/csv" {
			http.Error(w, "the push's own headers are missing", http.StatusUnauthorized)
		}
	}
	return sample{
		features: []string{"push-headers"},
		write: action{[]string{"stream create @/headed"}, func(ctx context.Context, c cli, d *dataset) error {
			server := httptest.NewServer(http.HandlerFunc(receive))
			context.AfterFunc(ctx, server.Close)
			return d.run(ctx, c, lines("queue push"+queue+" --header X-Key:sesame --content-type text/csv --url "+server.URL,
				"h0 | append @/headed", job+` 0:0 -> "done"`))
		}},
		resume: lines("queue resume"+queue, "h1 | append @/headed", job+` 0:1 -> "done"`),
	}
}
