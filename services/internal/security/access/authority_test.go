package access

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// faultyKV is one broker's connection to the catalog.
type faultyKV struct {
	kvstore.KV
	cutOff     atomic.Bool // Reads hang.
	loseAnswer atomic.Bool // The next transaction is applied, but its outcome is unknown.
}

func (kv *faultyKV) Get(ctx context.Context, key string) (kvstore.KeyValue, bool, meta.Revision, error) {
	if kv.cutOff.Load() {
		<-ctx.Done()
	}
	return kv.KV.Get(ctx, key)
}

func (kv *faultyKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	r, err := kv.KV.Commit(ctx, t)
	if kv.loseAnswer.Swap(false) {
		return kvstore.Result{}, meta.ErrUnknown
	}
	return r, err
}

type testBroker struct {
	*Authority
	t    testing.TB
	kv   *faultyKV
	dir  string
	stop func()
}

func newStore(t testing.TB) *memkv.Store {
	store := memkv.New(memkv.Options{})
	t.Cleanup(func() { _ = store.Close() })
	_, err := catalog.Initialize(t.Context(), store, catalog.Cluster{ID: meta.ClusterID{1}, Generation: 1, Level: 1})
	succeeds(t, err)
	return store
}

func openBroker(t testing.TB, store kvstore.KV) *testBroker { return openBrokerWith(t, store, nil) }

func openBrokerWith(t testing.TB, store kvstore.KV, providers *oidc.Verifier) *testBroker {
	b := &testBroker{Authority: New(Options{Broker: "b", Providers: providers, Logger: slog.New(slog.DiscardHandler)}), t: t, kv: &faultyKV{KV: store}, dir: t.TempDir()}
	c, err := catalog.Open(t.Context(), b.kv, catalog.Options{})
	succeeds(t, err)
	succeeds(t, b.Open(t.Context(), c))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = b.Run(ctx) })
	b.stop = func() { cancel(); running.Wait() }
	t.Cleanup(b.stop)
	return b
}

// withBrokers runs a test on a fake clock, with two brokers of one cluster.
func withBrokers(t *testing.T, test func(t *testing.T, a, b *testBroker, root Principal)) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		a, b := openBroker(t, store), openBroker(t, store)
		succeeds(t, a.Bootstrap(t.Context(), a.dir, ""))
		test(t, a, b, a.file(RootTokenFile))
	})
}

func (b *testBroker) file(name string) Principal {
	b.t.Helper()
	data, err := os.ReadFile(filepath.Join(b.dir, name))
	succeeds(b.t, err)
	return Bearer(strings.TrimSpace(string(data)))
}

func (b *testBroker) tryCreate(issuer Principal, name, scopes string, lifetime time.Duration) (Principal, error) {
	r := CreateRequest{Name: name, Scopes: strings.Fields(scopes)}
	if lifetime != 0 {
		r.Lifetime = &lifetime
	}
	_, secret, err := b.Create(b.t.Context(), issuer, r)
	return Bearer(secret), err
}

func (b *testBroker) create(issuer Principal, name, scopes string, lifetime time.Duration) Principal {
	b.t.Helper()
	p, err := b.tryCreate(issuer, name, scopes, lifetime)
	succeeds(b.t, err)
	return p
}

func (b *testBroker) jwt(holder Principal, scopes ...string) Principal {
	b.t.Helper()
	issued, err := b.IssueJWT(b.t.Context(), holder, scopes, nil)
	succeeds(b.t, err)
	return Bearer(issued.Text)
}

func (b *testBroker) revoke(caller Principal, id string) int {
	b.t.Helper()
	revoked, err := b.Revoke(b.t.Context(), caller, id)
	succeeds(b.t, err)
	return revoked.Count
}

// read authorizes a read of stream a/b.
func (b *testBroker) read(p Principal) error {
	return b.Authorize(b.t.Context(), p, action(Read, "a/b"))
}

func (b *testBroker) session(p Principal) context.Context {
	b.t.Helper()
	ctx, release, err := b.Admit(b.t.Context(), p, Origin{})
	succeeds(b.t, err)
	b.t.Cleanup(release)
	return ctx
}

// put writes rows into the catalog, as a restore does.
func (b *testBroker) put(rows ...catalog.TokenRow) {
	b.t.Helper()
	for chunk := range slices.Chunk(rows, maxFamily) {
		version, err := b.catalog.Tokens().Version(b.t.Context())
		succeeds(b.t, err)
		_, err = b.catalog.Tokens().Change(b.t.Context(), version, catalog.TokenChange{Put: chunk})
		succeeds(b.t, err)
	}
	succeeds(b.t, b.sync(b.t.Context(), true))
}

func (b *testBroker) rows() []catalog.TokenRow {
	b.t.Helper()
	rows, err := b.catalog.Tokens().List(b.t.Context())
	succeeds(b.t, err)
	return rows
}

func succeeds(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func fails(t testing.TB, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: error = %v, want %v", what, err, want)
	}
}

func TestDelegationIsNarrowerAndShorter(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		team := a.create(root, "team", "read,tokens:a/b/* append:a read:c", time.Hour)
		for _, wider := range []string{"read:a", "read:a/b", "read:a/b*", "manage:a/b/x", "append:a", "read:c", "read:*", "cluster", "read:a/b/x read:a/c"} {
			_, err := b.tryCreate(team, "", wider, 0)
			fails(t, "issuing "+wider, err, meta.ErrDenied)
		}
		_, err := b.tryCreate(team, "", "read:a/b/x", 2*time.Hour)
		fails(t, "issuing a longer-lived token", err, meta.ErrDenied)
		_, err = b.tryCreate(team, "", "read:a/b/x", -time.Hour)
		fails(t, "issuing a token with a negative lifetime", err, meta.ErrInvalid)
		for _, name := range []string{"root", "x.y", "X", strings.Repeat("x", maxNameLen+1)} {
			_, err := b.tryCreate(team, name, "read:a/b/x", 0)
			fails(t, "issuing a token named "+name, err, meta.ErrInvalid)
		}
		job := b.create(team, "job", "read,append:a/b/x", 0)
		succeeds(t, a.Authorize(t.Context(), job, action(Append, "a/b/x")))
		time.Sleep(time.Hour)
		fails(t, "a token whose issuer has expired", a.Authorize(t.Context(), job, action(Append, "a/b/x")), meta.ErrUnauthenticated)
	})
}

func TestATokenManagesOnlyItsOwnTree(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, _ *testBroker, root Principal) {
		one := a.create(root, "one", "all:*", 0)
		a.create(one, "job", "read:a", 0)
		a.create(a.create(root, "one2", "all:*", 0), "job", "read:a", 0)
		_, absent := a.Get(t.Context(), one, "root.none")
		for _, id := range []string{"root", "root.one2", "root.one2.job", "one2", NewSecret()} {
			_, getErr := a.Get(t.Context(), one, id)
			_, revokeErr := a.Revoke(t.Context(), one, id)
			_, enableErr := a.Enable(t.Context(), one, id, true)
			for _, err := range []error{getErr, revokeErr, enableErr} {
				if !errors.Is(err, meta.ErrNotFound) || err.Error() != absent.Error() {
					t.Errorf("managing %s: error = %v, want %v", id, err, absent)
				}
			}
		}
		first, next, err1 := a.List(t.Context(), one, "", 1)
		second, end, err2 := a.List(t.Context(), one, next, 1)
		succeeds(t, errors.Join(err1, err2))
		if first[0].ID != "root.one" || second[0].ID != "root.one.job" || end != "" {
			t.Errorf("pages = %v, %v, then %q, want root.one, root.one.job and the end", first, second, end)
		}
	})
}

func TestRevocationEndsSessionsOfAllDescendants(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		team := a.create(root, "team", "all:a", 0)
		job := a.create(a.create(team, "ci", "all:a", 0), "job", "read:a", 0)
		credentials := []Principal{team, job, a.jwt(job, "read:a")}
		var sessions []context.Context
		for _, p := range credentials {
			sessions = append(sessions, a.session(p), b.session(p))
		}
		other := b.session(a.create(root, "team2", "read:a", 0))
		if n := a.revoke(root, "team"); n != 3 || len(a.rows()) != 2 {
			t.Errorf("revoked %d tokens and left %d, want 3 and 2", n, len(a.rows()))
		}
		a.create(a.create(a.create(root, "team", "all:a", 0), "ci", "all:a", 0), "job", "read:a", 0) // The same ids revive nothing.
		time.Sleep(5 * time.Second)
		for _, ctx := range sessions {
			fails(t, "a session", Revoked(ctx), meta.ErrUnauthenticated)
		}
		for _, p := range credentials {
			fails(t, "a new call", b.read(p), meta.ErrUnauthenticated)
		}
		succeeds(t, other.Err())
	})
}

func TestCutOffBroker(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		short, long := a.create(root, "short", "read:a", time.Minute), a.create(root, "long", "read:a", 0)
		expiring, open := b.session(short), b.session(long)
		b.kv.cutOff.Store(true)
		time.Sleep(staleAfter - time.Second)
		succeeds(t, b.read(long))
		time.Sleep(time.Second + time.Millisecond)
		fails(t, "a new session", b.read(long), meta.ErrUnavailable)
		fails(t, "a new session on an open connection", b.Authorize(open, long, action(Append, "a/b")), meta.ErrUnavailable)
		fails(t, "a token that may be new", b.read(Bearer(NewSecret())), meta.ErrUnavailable)
		succeeds(t, b.Authorize(t.Context(), root, Action{Verb: Cluster}))
		succeeds(t, b.Authorize(t.Context(), a.Broker(), Action{Verb: Peer}))
		succeeds(t, errors.Join(expiring.Err(), open.Err()))

		a.revoke(root, "long")
		time.Sleep(time.Minute - 5*time.Second)
		fails(t, "the session of an expired token", Revoked(expiring), meta.ErrUnauthenticated)
		b.kv.cutOff.Store(false)
		time.Sleep(5 * time.Second)
		fails(t, "the session of a token that was revoked meanwhile", Revoked(open), meta.ErrUnauthenticated)
		succeeds(t, b.read(root))
	})
}

func TestJWT(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		ctx, holder := t.Context(), a.create(root, "web", "read,append,tokens:a", 0)
		narrow, full := a.jwt(holder, "read:a/b"), a.jwt(holder, "read,append,tokens:a")
		succeeds(t, b.read(narrow))
		fails(t, "an append", b.Authorize(ctx, narrow, action(Append, "a/b")), meta.ErrDenied)
		fails(t, "managing tokens", b.Authorize(ctx, full, Action{Verb: Tokens}), meta.ErrDenied)
		_, err := a.IssueJWT(ctx, full, nil, nil)
		fails(t, "a JWT for a JWT", err, meta.ErrDenied)
		_, err = a.Revoke(ctx, full, "root.web")
		fails(t, "revoking its own token", err, meta.ErrDenied)
		_, err = a.IssueJWT(ctx, holder, []string{"manage:a"}, nil)
		fails(t, "a wider JWT", err, meta.ErrDenied)
		_, err = a.IssueJWT(ctx, holder, []string{"read:a"}, new(MaxJWTLifetime+time.Second))
		fails(t, "a JWT of more than an hour", err, meta.ErrInvalid)
		if len(a.rows()) != 2 {
			t.Errorf("the catalog has %d tokens, want 2", len(a.rows()))
		}

		var c claims
		_, _, err = jwt.NewParser().ParseUnverified(narrow.Token(), &c)
		succeeds(t, err)
		_, otherKey, _ := ed25519.GenerateKey(nil)
		for method, key := range map[jwt.SigningMethod]any{
			jwt.SigningMethodNone: jwt.UnsafeAllowNoneSignatureType, jwt.SigningMethodHS256: a.key.Public, jwt.SigningMethodEdDSA: otherKey,
		} {
			unsigned := jwt.NewWithClaims(method, c)
			unsigned.Header["kid"] = a.key.ID
			text, err := unsigned.SignedString(key)
			succeeds(t, err)
			fails(t, "a JWT that no broker signed, with "+method.Alg(), b.read(Bearer(text)), meta.ErrUnauthenticated)
		}

		// A JWT outlasts its broker, and the broker's own credentials do not.
		time.Sleep(3 * keyLifetime)
		issued, err := a.IssueJWT(ctx, holder, []string{"read:a"}, new(MaxJWTLifetime))
		succeeds(t, err)
		a.stop()
		time.Sleep(MaxJWTLifetime - 2*time.Second)
		session := openBroker(t, b.kv.KV).session(Bearer(issued.Text))
		time.Sleep(5 * time.Second)
		fails(t, "the session of an expired JWT", Revoked(session), meta.ErrUnauthenticated)
		time.Sleep(keyLifetime)
		fails(t, "the recovery key of a stopped broker", b.Authorize(ctx, a.file(RecoveryKeyFile), Action{Verb: Recover}), meta.ErrUnauthenticated)
		succeeds(t, b.Authorize(ctx, b.Broker(), Action{Verb: Peer}))
	})
}

func TestKindsOfCredentialsAreNotInterchangeable(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		b.opts.Optional = true
		for name, c := range map[string]struct {
			p       Principal
			allowed []Verb
		}{
			"the root token":       {root, []Verb{Describe, Read, Cluster, Tokens, Self}},
			"a broker":             {a.Broker(), []Verb{Describe, Read, Cluster, Peer}},
			"a recovery key":       {a.file(RecoveryKeyFile), []Verb{Recover}},
			"no token, optionally": {Principal{}, []Verb{Describe, Read, Cluster, Peer}},
			"a wrong token":        {Bearer(NewSecret()), nil},
		} {
			for _, verb := range []Verb{Describe, Read, Cluster, Tokens, Self, Peer, Recover} {
				if err := b.Authorize(t.Context(), c.p, Action{Verb: verb}); (err == nil) != slices.Contains(c.allowed, verb) {
					t.Errorf("%s, verb %s: error = %v, want only %v allowed", name, verb, err, c.allowed)
				}
			}
		}
	})
}

func TestTokensAreBounded(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, _ *testBroker, root Principal) {
		fill := func(parent string, n int, expires meta.Micros) {
			rows := make([]catalog.TokenRow, n)
			for i := range rows {
				rows[i] = catalog.TokenRow{ID: fmt.Sprintf("%s.n%d", parent, i), Hash: digestOf(NewSecret()).String(), Scopes: []string{"read:a"}, Expires: expires}
			}
			a.put(rows...)
		}
		deep := root
		for range maxDepth {
			deep = a.create(deep, strings.Repeat("x", maxNameLen), "all:a", 0)
		}
		_, err := a.tryCreate(deep, "", "read:a", 0)
		fails(t, "one level too deep", err, meta.ErrInvalid)

		team, other := a.create(root, "team", "all:a", 0), a.create(root, "other", "all:a", 0)
		fill("root.team", maxFamily-2, meta.MicrosOf(time.Now().Add(time.Minute)))
		_, err = a.tryCreate(a.create(team, "last", "all:a", 0), "", "read:a", 0)
		fails(t, "one token too many in a family", err, meta.ErrInvalid)
		time.Sleep(time.Minute)
		a.create(team, "in-place-of-the-expired", "read:a", 0)

		fill("root", maxTokens-1-len(a.rows()), 0)
		_, err = a.tryCreate(other, "", "read:a", 0)
		fails(t, "a token in the places reserved for the root token", err, meta.ErrInvalid)
		a.create(root, "last", "read:a", 0)
		_, err = a.tryCreate(root, "", "read:a", 0)
		fails(t, "one token too many", err, meta.ErrInvalid)
		if n := a.revoke(root, rootID); n != maxTokens || len(a.rows()) != 0 {
			t.Errorf("revoked %d tokens and left %d, want %d and none", n, len(a.rows()), maxTokens)
		}
	})
}

func TestChangesWithAnUnknownOutcomeAreSettled(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		a.kv.loseAnswer.Store(true)
		job := a.create(root, "job", "read:a", 0)
		succeeds(t, b.read(job))
		a.kv.loseAnswer.Store(true)
		a.revoke(job, "root.job")
		fails(t, "a revoked token", a.read(job), meta.ErrUnauthenticated)
	})
}

func TestOneOfSeveralBrokersWritesTheRootToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		brokers := []*testBroker{openBroker(t, store), openBroker(t, store), openBroker(t, store)}
		var starts sync.WaitGroup
		for _, b := range brokers {
			starts.Go(func() { fails(t, "a start", b.Bootstrap(t.Context(), b.dir, ""), nil) })
		}
		starts.Wait()
		files, _ := filepath.Glob(filepath.Join(filepath.Dir(brokers[0].dir), "*", RootTokenFile+"*"))
		if len(files) != 1 {
			t.Fatalf("root token files = %q, want one", files)
		}
		first := brokers[slices.IndexFunc(brokers, func(b *testBroker) bool { return b.dir == filepath.Dir(files[0]) })]
		// The next start completes one that crashed after the catalog had the token.
		succeeds(t, os.Rename(files[0], files[0]+".new"))
		succeeds(t, first.Bootstrap(t.Context(), first.dir, ""))
		for _, b := range brokers {
			succeeds(t, b.read(first.file(RootTokenFile)))
		}
	})
}

func TestSuppliedRootTokenIsInstalledOnce(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, _ *testBroker, root Principal) {
		job, first, second := a.create(root, "job", "read:a", 0), NewSecret(), NewSecret()
		for _, supplied := range []string{first, second, first} { // The last broker still has the old file.
			succeeds(t, a.Bootstrap(t.Context(), a.dir, supplied))
		}
		fails(t, "the generated root token", a.read(root), meta.ErrUnauthenticated)
		fails(t, "the first supplied root token", a.read(Bearer(first)), meta.ErrUnauthenticated)
		succeeds(t, a.read(job))
		fails(t, "supplying another token's secret", a.Bootstrap(t.Context(), a.dir, job.Token()), meta.ErrInvalid)

		rows := a.rows()
		a.revoke(Bearer(second), rootID)
		a.put(rows[1]) // An interrupted revocation has left this row.
		succeeds(t, a.Bootstrap(t.Context(), a.dir, second))
		fails(t, "the revoked root token", a.read(Bearer(second)), meta.ErrUnauthenticated)
		fails(t, "a token under the revoked root token", a.read(job), meta.ErrUnauthenticated)
		succeeds(t, a.read(a.file(RootTokenFile)))
	})
}

func TestRestoredTokensAreEnabledFromTheTop(t *testing.T) {
	withBrokers(t, func(t *testing.T, a, b *testBroker, root Principal) {
		team := a.create(root, "team", "all:a", 0)
		job := a.create(team, "job", "read:a", 0)
		rows := a.rows()
		for i := range rows {
			rows[i].Disabled = true
		}
		a.put(rows...)
		succeeds(t, a.Bootstrap(t.Context(), a.dir, ""))
		fails(t, "the old root token", a.read(root), meta.ErrUnauthenticated)
		root = a.file(RootTokenFile)
		_, err := a.Enable(t.Context(), root, "team.job", false)
		fails(t, "enabling a token before its issuer", err, meta.ErrInvalid)
		_, err = a.Enable(t.Context(), root, "team", false)
		succeeds(t, errors.Join(err, b.read(team)))
		fails(t, "a token that is still disabled", b.read(job), meta.ErrUnauthenticated)
		if n, err := a.Enable(t.Context(), team, "", true); n != 1 || err != nil {
			t.Errorf("enabling the rest = %d, %v, want 1", n, err)
		}
		succeeds(t, b.read(job))
	})
}
