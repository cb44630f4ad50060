package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// hang replaces a fake's server by one that accepts connections and never answers.
func (f *fake) hang() {
	f.kill()
	l := f.network.Listen()
	f.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(f.t.Context(), func() { _ = c.Close() })
			go func() { _, _ = io.Copy(io.Discard, c) }()
		}
	}()
}

// script runs steps beside a test, one after each interval of the bubble's clock.
func script(t *testing.T, interval time.Duration, steps ...func()) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for _, step := range steps {
			time.Sleep(interval)
			step()
		}
	})
}

func TestAWaitHoldsAcrossReconnects(t *testing.T) {
	for name, row := range map[string]struct {
		shards int
		steps  string // one each 4 s: r restarts the server, a digit appends to that shard
		want   int
	}{
		"it does not start again":              {1, "rrr0", 0},
		"each record starts it in full":        {1, "r0.0.0", 3},
		"a record of any shard keeps all open": {2, "00001", 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fakeOn(t, &loopback.Network{})
				f.make("ns/s", row.shards)
				var steps []func()
				for _, step := range row.steps {
					steps = append(steps, func() {
						switch step {
						case 'r':
							f.kill()
							f.start()
						case '0', '1':
							f.fill("ns/s", int(step-'0'), 1, 1)
						}
					})
				}
				script(t, 4*time.Second, steps...)
				got, err := read(within(t), dial(t, f, Options{}), "ns/s", FromStart(), Wait(10*time.Second))
				if err != nil || len(got) != row.want {
					t.Errorf("read %d records with error %v, want %d", len(got), err, row.want)
				}
			})
		})
	}
}

// The outer deadline is shorter than the connect timeout, which must not be what ends the wait.
func TestLimitsHoldAtAServerThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		f.make("ns/s", 1)
		c := dial(t, f, Options{})
		p := c.Producer("ns/s", ProducerOptions{DeliveryTimeout: 2 * time.Second})
		if _, err := p.Append(within(t), Record{}); err != nil {
			t.Fatal(err)
		}
		f.hang()
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		if _, err := p.Append(ctx, Record{}); !errors.Is(err, ErrDeliveryTimeout) {
			t.Errorf("append ended with %v, want the delivery timeout", err)
		}
		if _, err := read(ctx, c, "ns/s", FromStart(), GiveUpAfter(2*time.Second)); !errors.Is(err, errSilent) {
			t.Errorf("read ended with %v, want it to give up", err)
		}
	})
}

func TestTheDeliveryTimeoutIncludesOpeningTheProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		f.make("ns/s", 1)
		f.fault = func(batch.Info) fault { return stall }
		f.kill()
		script(t, 8*time.Second, f.start)
		ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
		defer cancel()
		p := dial(t, f, quick()).Producer("ns/s", ProducerOptions{DeliveryTimeout: 10 * time.Second})
		if _, err := p.Append(ctx, Record{}); !errors.Is(err, ErrDeliveryTimeout) {
			t.Errorf("append ended with %v, want the delivery timeout", err)
		}
	})
}

func TestASlowCallerDoesNotUseUpTheTimeToGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		f.make("ns/s", 1)
		f.fill("ns/s", 0, 1, 1)
		for r, err := range dial(t, f, Options{}).Read(within(t), "ns/s", FromStart(), Follow(), Limit(2), GiveUpAfter(3*time.Second)) {
			if err != nil {
				t.Fatalf("read ended with %v, want it to reconnect", err)
			}
			if r.Offset == 0 {
				f.kill()
				f.fill("ns/s", 0, 1, 1)
				time.Sleep(time.Minute)
				script(t, time.Second, f.start)
			}
		}
	})
}

// The server refuses with a reason, and then stops answering.
func TestADeadlineShowsTheLastReason(t *testing.T) {
	for name, use := range map[string]func(context.Context, *Client) error{
		"call": func(ctx context.Context, c *Client) error {
			_, err := c.Append(ctx, "ns/s", []Record{{}}, AppendOptions{Idempotent: true})
			return err
		},
		"producer": func(ctx context.Context, c *Client) error {
			_, err := c.Producer("ns/s").Append(ctx, Record{})
			return err
		},
		"delivery timeout": func(ctx context.Context, c *Client) error {
			_, err := c.Producer("ns/s", ProducerOptions{DeliveryTimeout: 3 * time.Second}).Append(ctx, Record{})
			return err
		},
		"read": func(ctx context.Context, c *Client) error {
			_, err := read(ctx, c, "ns/s", FromStart())
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fakeOn(t, &loopback.Network{})
				f.make("ns/s", 1)
				f.fault, f.headless = func(batch.Info) fault { return throttled }, true
				script(t, time.Second, f.hang)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				want := map[bool]error{true: ErrNoQuorum, false: ErrThrottled}[name == "read"]
				if err := use(ctx, dial(t, f, quick())); !errors.Is(err, want) || !strings.Contains(err.Error(), "fake: reason_") {
					t.Errorf("ended with %v, want the reason %v", err, want)
				}
			})
		})
	}
}

func TestTextThatIsNotUTF8IsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		f.make("ns/s", 1)
		c, ctx := dial(t, f, Options{}), within(t)
		_, header := c.Append(ctx, "ns/s", []Record{{Headers: []Header{{Key: "\xff"}}}})
		_, get := c.GetStream(ctx, "ns/\xff")
		_, produce := c.Producer("ns/\xff").Append(ctx, Record{})
		_, scan := read(ctx, c, "ns/\xff")
		for i, err := range []error{header, get, produce, scan} {
			if !errors.Is(err, ErrInvalid) || AppliedOf(err) != AppliedNo {
				t.Errorf("request %d ended with %v, want an invalid argument", i, err)
			}
		}
	})
}

// lateShard keeps read sessions of shard 1 from opening until a time.
type lateShard struct {
	connect.Interceptor
	until time.Time
}

func (l lateShard) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		return lateConn{next(ctx, spec), l.until}
	}
}

type lateConn struct {
	connect.StreamingClientConn
	until time.Time
}

func (c lateConn) Send(m any) error {
	if r, ok := m.(*varvev1.ReadSessionRequest); ok && r.GetRead().GetShard() == 1 {
		time.Sleep(time.Until(c.until))
	}
	return c.StreamingClientConn.Send(m)
}

func TestATailOfSeveralShardsMissesNothing(t *testing.T) {
	for _, late := range []time.Duration{3 * time.Second, time.Minute} {
		t.Run(fmt.Sprint("one opens after ", late), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fakeOn(t, &loopback.Network{})
				f.make("ns/s", 2)
				f.fill("ns/s", 1, 5, 1)
				opens := time.Now().Add(late)
				pass := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc { return next })
				c := dial(t, f, Options{Connect: []connect.ClientOption{connect.WithInterceptors(lateShard{pass, opens})}})
				script(t, time.Second, func() { f.fill("ns/s", 0, 1, 1) })
				var got []Position
				for r, err := range c.Tail(within(t), "ns/s", Limit(2)) {
					if err != nil {
						t.Fatalf("after %v: %v", got, err)
					}
					if got = append(got, Position{Shard: r.Shard, Offset: r.Offset}); r.Shard == 0 {
						if early := time.Now().Before(opens); early != (late > openTogether) {
							t.Errorf("the first record came before all shards were open: %v, want %v", early, !early)
						}
						f.fill("ns/s", 1, 1, 1)
					}
				}
				if want := []Position{{}, {Shard: 1, Offset: 5}}; !slices.Equal(got, want) {
					t.Errorf("the tail yielded %v, want %v", got, want)
				}
			})
		})
	}
}

func TestClockOffset(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 5e8, time.UTC)
	for server, want := range map[time.Duration]time.Duration{
		0:          0,
		time.Hour:  time.Hour - 500*time.Millisecond,
		-time.Hour: -time.Hour - 500*time.Millisecond,
	} {
		if got := clockOffset(now.Add(server).Format(http.TimeFormat), now.Add(-time.Millisecond), now); got != want {
			t.Errorf("offset of a server that is %v ahead = %v, want %v", server, got, want)
		}
	}
}

// Followers whose backlog is not read hold up nothing else of their client.
func TestStalledFollowersHoldUpNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeOn(t, &loopback.Network{})
		data, err := new(batch.Codec).Encode([]batch.Record{{Value: make([]byte, 600<<10)}}, batch.None, batch.NoProducer())
		if err != nil {
			t.Fatal(err)
		}
		s := f.make("ns/big", 1)
		f.fill("ns/big", 0, 1, 1)
		s.shards = slices.Repeat(s.shards, 64)
		f.make("ns/s", 1)
		c := dial(t, f, Options{})
		for range 3 { // as many shards as fit one connection to the fake
			next, stop := iter.Pull2(c.Read(t.Context(), "ns/big", FromStart(), Follow(), Relayed()))
			defer stop()
			if _, err, _ := next(); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		f.fill("ns/big", 0, 1, 1) // now all readers wait for their callers
		synctest.Wait()
		f.set(func() { f.store(s, 0, data, nil, nil) })
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := c.Append(ctx, "ns/s", []Record{{Value: []byte(value(0)), Time: time.UnixMilli(0)}}); err != nil {
			t.Errorf("append: %v", err)
		}
		if got, err := read(ctx, c, "ns/s", FromStart(), Follow(), Limit(1)); err != nil || len(got) != 1 {
			t.Errorf("another follower read %d records with error %v, want 1", len(got), err)
		}
	})
}
