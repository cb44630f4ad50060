package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// allowPushes lets the brokers call the receivers of the checks. It exists from format level 4 on.
const allowPushes = "--push-allow=127.0.0.1"

// pushSample has a push with a finished job, and with two secrets because of a rotation. A restore must pause it.
func pushSample() sample {
	const queue = " @/pushed --group q"
	const job = "queue job --json" + queue
	write := func(ctx context.Context, c cli, d *dataset) error {
		server := httptest.NewServer(&d.receiver)
		context.AfterFunc(ctx, server.Close)
		for _, flags := range []string{" --concurrency 3 --call-timeout 77s --url " + server.URL, " --rotate-secret --overlap 10h"} {
			r := c.run(ctx, d.expand("queue push"+queue+flags))
			if err := errors.Join(r.failure(), d.receiver.addSecret(r.out)); err != nil {
				return err
			}
		}
		return errors.Join(d.run(ctx, c, lines("h0 | append @/pushed", "eventually "+job+` 0:0 -> "done"`)), d.receiver.gotOnly("h0"))
	}
	return sample{
		features: []string{"push"},
		write:    action{[]string{"stream create @/pushed"}, write},
		verify: action{[]string{job + ` 0:0 -> "done"`}, func(ctx context.Context, c cli, d *dataset) error {
			const describe = "queue describe --json" + queue
			r := c.run(ctx, d.expand(describe))
			return errors.Join(d.run(ctx, c, lines(describe+` -> "concurrency":3,"timeout":"77s"`)),
				equal("a restore has paused the push", strings.Contains(r.out, `"pausedByRestore":true`), d.restored))
		}},
		resume: action{then: func(ctx context.Context, c cli, d *dataset) error {
			if d.restored {
				if err := d.run(ctx, c, lines("queue resume"+queue)); err != nil {
					return err
				}
			}
			return errors.Join(d.run(ctx, c, lines("h1 | append @/pushed", "eventually "+job+` 0:1 -> "done"`)), d.receiver.gotOnly("h1"))
		}},
	}
}

// A receiver is the target of a push. It accepts the calls that are signed with all of its secrets.
type receiver struct {
	mu      sync.Mutex
	secrets [][]byte
	bodies  []string
}

// addSecret takes a secret from the output of "queue push".
func (r *receiver) addSecret(output string) error {
	match := regexp.MustCompile(`whsec_(\S+)`).FindStringSubmatch(output)
	if match == nil {
		return fmt.Errorf("want a secret in the output\n%s", output)
	}
	secret, err := base64.StdEncoding.DecodeString(match[1])
	r.mu.Lock()
	defer r.mu.Unlock()
	r.secrets = append(r.secrets, secret)
	return err
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, call *http.Request) {
	body, _ := io.ReadAll(call.Body) // A partial body does not match the signatures.
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, secret := range r.secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write(fmt.Appendf(nil, "%s.%s.%s", call.Header.Get("Webhook-Id"), call.Header.Get("Webhook-Timestamp"), body))
		if !strings.Contains(call.Header.Get("Webhook-Signature"), base64.StdEncoding.EncodeToString(mac.Sum(nil))) {
			http.Error(w, fmt.Sprint("the call is not signed with secret ", i), http.StatusUnauthorized)
			return
		}
	}
	r.bodies = append(r.bodies, string(body))
}

// gotOnly checks that one job has arrived since the last check, possibly more than once.
func (r *receiver) gotOnly(want string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	got := strings.Join(slices.Compact(r.bodies), " ")
	r.bodies = nil
	return equal("pushed jobs", got, want)
}
