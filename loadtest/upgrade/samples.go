package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
)

// samples returns the samples of all features up to a format level. The fixture has the data of level 1.
func samples(level int) []sample {
	if level < 2 {
		return nil
	}
	all := []sample{
		groupSample(), queueSample(), tableSample(), compactionSample(), packSample(), growthSample(),
		nameSample(), lifetimeSample(), httpSample(), quotaSample(), tokenSample(), kafkaSample(),
	}
	if level >= 3 {
		all = append(all, transactionSample(), scheduleSample(), optionSample(), topicOptionSample(), credentialSample())
	}
	if level >= 4 {
		all = append(all, feedSample(), pushSample(), leaseSample(), jobSample(), defaultTTLSample())
	}
	if level >= 5 {
		all = append(all, filterSample(), sourceSample(), pushHeaderSample(), copySample(), topicRuleSample(), groupScopeSample())
	}
	return all
}

// groupSample has a group that its member has left, and one whose member has crashed.
func groupSample() sample {
	crash := func(ctx context.Context, c cli, d *dataset) error {
		ctx, kill := context.WithCancel(ctx)
		defer kill()
		member, err := c.start(ctx, os.DevNull, "consume", d.expand("@/events"), "--group=held", "--session-timeout=30m")
		if err != nil {
			return err
		}
		err = c.expect(ctx, d.expand(`eventually group describe @/held -> 1 member, 1 stream, lag 0`))
		kill()
		member.finish("")
		return err
	}
	return sample{
		features: []string{"group-state", "internal-streams"},
		write:    action{[]string{"stream create @/events", "e0 e1 e2 | append @/events", "consume @/events --group left -n 2"}, crash},
		views:    []string{"group describe @/events left"},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			if d.restored {
				return c.expect(ctx, d.expand("eventually group describe @/held -> 0 members, 1 stream, lag 0"))
			}
			return c.expect(ctx, d.expand("eventually group describe @/held -> 1 member, 1 stream, lag 0"))
		}},
		resume: lines(`consume @/events --group left -n 1 -> ^e2\n$`),
	}
}

// queueSample has a finished job, a dead letter and a job that waits. Each job is a shell command.
func queueSample() sample {
	return sample{
		features: []string{"group-state", "internal-streams"},
		write: lines("stream create @/jobs", "true false | append @/jobs",
			"queue work @/jobs --group q --max-attempts 1 --lease 7m --limit 2 --exec sh",
			`eventually queue dead list @/jobs --group q -> "false"`, "waiting | append @/jobs"),
		views: []string{"queue describe @/jobs --group q", "queue dead list @/jobs --group q"},
		resume: lines("queue work @/jobs --group q --limit 1 --exec cat -> ^waiting$",
			"queue dead redrive @/jobs --group q", "queue work @/jobs --group q --limit 1 --exec cat -> ^false$"),
	}
}

func tableSample() sample {
	const add = `kv add @/table counter 7 --request-id once -> ^7\n$`
	return sample{
		features: []string{"compaction"},
		write: lines("kv create @/table --shards 2", "kv put @/table key old", "kv put @/table key new", add,
			"kv put @/table deleted v", "kv delete @/table deleted",
			"kv put @/table lasting v --ttl 1000h", "kv put @/table expired v --ttl 1ms"),
		views:  []string{"kv get @/table key"},
		verify: lines(add, `kv list @/table -> ^counter\t7\nkey\tnew\nlasting\tv\n$`, `kv get @/table lasting --json -> "ttl`),
		resume: lines(`kv add @/table counter 1 -> ^8\n$`),
	}
}

func compactionSample() sample {
	const add = " | append @/prices --key-separator = --ack archive"
	return sample{
		features: []string{"compaction"},
		write:    lines("stream create @/prices --compact --compaction-lag 1s", "a=1 b=2 a=3 a=4"+add, `eventually read @/prices -> ^2\n4\n$`),
		views:    []string{"read @/prices"},
		resume:   lines("a=5 a=6 a=7 a=8"+add, `eventually read @/prices -> ^2\n8\n$`),
	}
}

// sharedBelow is the value of --shared-below with which the large record of packSample gets a segment.
const sharedBelow = "4KiB"

// packSample has a trimmed shard with slices before and after a segment. The purge starts the compactor.
func packSample() sample {
	var large strings.Builder
	for large.Len() < 16<<10 {
		large.WriteString(rand.Text())
	}
	const add = " | append @/packed --ack archive"
	return sample{
		features: []string{"shared-objects"},
		write: lines("stream create @/packed", "p0 p1"+add, large.String()+add, "trim @/packed 1", "p3"+add,
			"shard describe @/packed --json -> packedRecords",
			"stream create @/purged", "x | append @/purged --ack archive", "stream delete @/purged --purge --yes"),
		views:  []string{"read @/packed"},
		resume: lines("p4"+add, `read @/packed -> ^p1\n\w+\np3\np4\n$`),
	}
}

func growthSample() sample {
	return sample{
		features: []string{"many-shards"},
		write: lines("stream create @/grown --shards 2", "before | append @/grown --shard 1",
			"stream update @/grown --shards 65", "after | append @/grown --shard 64"),
		views: []string{"read @/grown --shard 1", "read @/grown --shard 64"},
	}
}

func nameSample() sample {
	name := "@/User:Ada+1=" + strings.Repeat("x", 230)
	return sample{
		features: []string{"wide-names"},
		write:    lines("stream create "+name, "w0 w1 | append "+name, "read "+name+" --group Team:A --limit 1"),
		views:    []string{"read " + name, "group describe " + name + " Team:A"},
	}
}

// lifetimeSample has streams that are closed or expire. Its view has the settings of all streams.
func lifetimeSample() sample {
	return sample{
		features: []string{"http-streams"},
		write: lines("stream create @/idle --ttl 1000h", "stream create @/dated --expires-at 2100-01-01T00:00:00Z",
			"stream create @/closed", "last | append @/closed", "stream close @/closed --yes"),
		views:  []string{"stream list @", "read @/closed --follow"},
		verify: lines("!x | append @/closed -> takes no more records"),
	}
}

// httpSample has a content type, a named producer, a stream sequence, and an offset that a reader has kept.
func httpSample() sample {
	const (
		url     = "/v1/stream/@/chat"
		post    = "POST " + url + " Content-Type:application/json "
		produce = post + "Producer-Id:web Producer-Epoch:1 Producer-Seq:0 < [2,3]"
	)
	return sample{
		features: []string{"http-streams"},
		write: action{then: func(ctx context.Context, c cli, d *dataset) error {
			created, err := c.request(ctx, d.expand("PUT "+url+" Content-Type:application/json < 1"))
			d.httpOffset = created.Header.Get("Stream-Next-Offset")
			return errors.Join(err, equal("status of the PUT", created.Status, 201),
				c.answers(ctx, d.expand(produce), 200), c.answers(ctx, d.expand(post+"Stream-Seq:b < 4"), 204))
		}},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			read, err := c.request(ctx, d.expand("GET "+url+"?offset=")+d.httpOffset)
			return errors.Join(err, equal("records after the kept offset", strings.TrimSpace(read.Body), "[2,3,4]"),
				c.answers(ctx, d.expand(produce), 204),
				c.answers(ctx, d.expand(post+"Producer-Id:web Producer-Epoch:0 Producer-Seq:0 < 5"), 403),
				c.answers(ctx, d.expand(post+"Stream-Seq:a < 5"), 409))
		}},
	}
}

func quotaSample() sample {
	return sample{
		features: []string{"quotas"},
		write:    lines("namespace create @-limited", "quota set @-limited --streams 1 --stored-bytes 1GiB", "stream create @-limited/only"),
		verify:   lines("!stream create @-limited/second -> quota", `quota describe @-limited --json -> "storedBytes":"?1073741824`),
	}
}

func tokenSample() sample {
	issue := func(ctx context.Context, c cli, d *dataset) error {
		kept := c.run(ctx, d.expand("token create @ --scope read:@/secret --ttl 1000h"))
		revoked := c.run(ctx, d.expand("token create @-revoked --scope read:@"))
		d.token, d.revoked = strings.TrimSpace(kept.out), strings.TrimSpace(revoked.out)
		return errors.Join(kept.failure(), revoked.failure(), c.all(ctx, d.expand("token revoke @-revoked --yes")))
	}
	return sample{
		single: true,
		write:  action{[]string{"stream create @/secret"}, issue},
		views:  []string{"token describe @"},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			return d.run(ctx, c, lines("read @/secret --token "+d.token,
				"!read @/events --token "+d.token+" -> token", "!read @/secret --token "+d.revoked+" -> token"))
		}},
	}
}

func kafkaSample() sample {
	return sample{
		features: []string{"kafka"},
		single:   true,
		write:    action{then: func(ctx context.Context, _ cli, d *dataset) error { return d.topic.write(ctx) }},
		views:    []string{"read " + kafkaNamespace + "/@ --shard 0"},
		verify:   action{then: func(ctx context.Context, _ cli, d *dataset) error { return d.topic.verify(ctx, d.restored) }},
		resume:   action{then: func(ctx context.Context, _ cli, d *dataset) error { return d.topic.produce(ctx, 2) }},
	}
}

// scheduleSample has a paused, ordered queue with a job timeout, which has passed over a delayed job.
func scheduleSample() sample {
	const queue = " @/scheduled --group q"
	return sample{
		features: []string{"queue-options"},
		write: lines("stream create @/scheduled", "queue configure"+queue+" --ordered --job-timeout 9m",
			"late | append @/scheduled --delay 1000h", "j0 | append @/scheduled --key k",
			"queue work"+queue+" --limit 1 --exec cat -> ^j0$", "queue pause"+queue, "j1 j2 | append @/scheduled --key k"),
		views:  []string{"queue describe" + queue},
		resume: lines("queue resume"+queue, "queue work"+queue+" --limit 2 --exec cat -> ^j1j2$"),
	}
}

// optionSample has the settings and quotas of level 3. The view of lifetimeSample compares the settings.
func optionSample() sample {
	return sample{
		features: []string{"stream-options"},
		write: lines("stream create @/durable --ack-archive", "d0 | append @/durable",
			"namespace create @-small", "quota set @-small --shards 2 --queues 3 --names 9", "stream create @-small/only --shards 2"),
		views:  []string{"read @/durable"},
		verify: lines("!stream create @-small/second -> quota", `quota describe @-small --json -> "queues":"?3"?,"names":"?9`),
		resume: lines("d1 | append @/durable", `read @/durable -> ^d0\nd1\n$`),
	}
}

// credentialSample has a token with the verb monitor and SCRAM keys, and a JWT that the cluster has signed.
func credentialSample() sample {
	return sample{
		features: []string{"stream-options"},
		single:   true,
		write: action{then: func(ctx context.Context, c cli, d *dataset) error {
			token := c.run(ctx, d.expand("token create @-monitor --scope monitor:*"))
			jwt := c.run(ctx, d.expand("token jwt --scope read:@/secret --ttl 1h"))
			d.monitor, d.jwt = strings.TrimSpace(token.out), strings.TrimSpace(jwt.out)
			return errors.Join(token.failure(), jwt.failure())
		}},
		verify: action{then: func(ctx context.Context, c cli, d *dataset) error {
			checks := []string{"cluster status --token " + d.monitor, "!read @/secret --token " + d.monitor + " -> token"}
			if !d.restored { // A restored cluster has another root token.
				checks = append(checks, "read @/secret --token "+d.jwt)
			}
			return errors.Join(d.run(ctx, c, lines(checks...)), loginWithSCRAM(d.topic.address, d.expand("@-monitor"), d.monitor))
		}},
	}
}

// feedSample has a feed with values and one without. They have their own namespace, because the view
// of lifetimeSample counts records, and a restored feed may repeat some.
func feedSample() sample {
	// holds waits until the feed has the first two records, and then those of a pattern.
	holds := func(later string) func(context.Context, cli, *dataset) error {
		return func(ctx context.Context, c cli, d *dataset) error {
			first := `^f0\nf1\n`
			if d.restored {
				first += `(f[01]\n)*`
			}
			return d.run(ctx, c, lines("eventually read @-fed/all -> "+first+later+"$", `stream describe @-fed/all -> missed +none`))
		}
	}
	const keys = "eventually read @-fed/keys --key-separator = -> "
	return sample{
		features: []string{"feeds"},
		write: action{[]string{
			"namespace create @-fed", "stream create @-fed/all --feed chat/*", "stream create @-fed/keys --feed chat/* --feed-values=false",
			"stream create @-fed/chat/old", "f0 f1 | append @-fed/chat/old --key k", keys + "(?s)chat/old.*chat/old",
		}, holds("")},
		views:  []string{"read @-fed/all --limit 2", "read @-fed/keys --limit 2"},
		verify: action{[]string{"!x | append @-fed/all -> feed"}, holds("")},
		resume: action{[]string{
			"stream create @-fed/unmatched", "x | append @-fed/unmatched", "f2 | append @-fed/chat/old", "eventually read @-fed/all -> f2",
			"stream create @-fed/chat/new", "f3 | append @-fed/chat/new", keys + `chat/new=?\n`,
		}, holds(`f2\nf3\n`)},
	}
}

func defaultTTLSample() sample {
	return sample{
		features: []string{"steady-load"},
		write:    lines("namespace create @-expiring --default-ttl 1000h"),
		views:    []string{"namespace describe @-expiring"},
		resume:   lines("stream create @-expiring/new", `stream describe @-expiring/new --json -> "ttl":"3600000s"`),
	}
}
