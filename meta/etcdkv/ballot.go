package etcdkv

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// etcd derives the ids of a cluster and of its first members from their peer URLs and a
// token. The members of a new catalog agree on a random token, so that two catalogs that
// were created at the same URLs never accept each other's messages.
//
// Until it starts etcd, a member without files publishes a ballot on its peer URL. It votes
// for the token of the candidate with the lowest name that it can see, which may be itself.
// A candidate that sees the votes of a majority starts etcd with its token. The others start
// when they see a running member whose cluster id matches a token that they know. A voter
// changes its vote only after its candidate has withdrawn or has been silent for
// voteTimeout, so two candidates cannot both count it.

const (
	// legacyToken is the token of every catalog that the first release created.
	legacyToken = "varve"
	// ballotHeader carries a ballot, as JSON, in the answer to a request for the member list.
	ballotHeader = "Varve-Catalog-Ballot"
	// voteTimeout is longer than a candidate needs to replace its ballot by a running etcd.
	voteTimeout = 15 * time.Second
	// firstStartFile exists in the catalog's directory until the first start of the member
	// has succeeded. It holds the token that the member voted for, if any.
	firstStartFile = "first-start"
)

// ballot is the vote of a member that has no files.
type ballot struct {
	Voter     string `json:"voter"`
	Candidate string `json:"candidate"`
	Token     string `json:"token"` // new for every candidacy
	Peers     string `json:"peers"` // only members with the same list can create a catalog
}

// election is one member's state in the agreement on a token.
type election struct {
	own   ballot
	size  int       // number of configured members
	heard time.Time // when the candidate that own supports was last seen
}

// step updates the vote from the answers of the other members and reports whether this
// member's token has a majority. It does no I/O.
func (e *election) step(answers []answer, now time.Time) (won bool) {
	ballots := map[string]ballot{}
	for _, a := range answers {
		if a.ballot != nil && a.ballot.Peers == e.own.Peers {
			ballots[a.ballot.Voter] = *a.ballot
		}
	}
	if e.own.Token != "" && e.own.Candidate != e.own.Voter {
		candidate, seen := ballots[e.own.Candidate]
		if seen && candidate.Token == e.own.Token {
			e.heard = now
			return false
		}
		if !seen && now.Sub(e.heard) < voteTimeout {
			return false
		}
	}
	best := e.own.Voter
	for name, b := range ballots {
		if b.Candidate == name && name < best {
			best = name
		}
	}
	if best != e.own.Voter {
		e.own.Candidate, e.own.Token, e.heard = best, ballots[best].Token, now
		return false
	}
	if e.own.Candidate != best {
		e.own.Candidate, e.own.Token = best, rand.Text()
	}
	votes := 1
	for _, b := range ballots {
		if b.Token == e.own.Token {
			votes++
		}
	}
	return votes > e.size/2
}

// ballotServer publishes a ballot on the member's peer URL.
type ballotServer struct {
	ballot  atomic.Pointer[ballot]
	server  http.Server
	serving sync.WaitGroup
}

func serveBallot(n *Network, at url.URL, first ballot) (*ballotServer, error) {
	l, err := n.listenPeers(at)
	if err != nil {
		return nil, err
	}
	s := &ballotServer{}
	s.ballot.Store(&first)
	s.server.Handler, s.server.ReadHeaderTimeout = s, lookTimeout
	s.server.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	s.serving.Go(func() { _ = s.server.Serve(l) }) // it returns when close is called
	return s, nil
}

func (n *Network) listenPeers(at url.URL) (net.Listener, error) {
	if n.Security != nil {
		return listenSecure(n.Security, at.Host, peerProtocol)
	}
	info := n.tlsInfo()
	return transport.NewListener(at.Host, at.Scheme, &info)
}

// ServeHTTP answers every request with the ballot, and with a status after which etcd tries again.
func (s *ballotServer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	text, _ := json.Marshal(s.ballot.Load()) // strings cannot fail
	w.Header().Set(ballotHeader, string(text))
	http.Error(w, "this catalog member is starting", http.StatusServiceUnavailable)
}

func (s *ballotServer) close() {
	_ = s.server.Close() // the next listener on the address reports a failure
	s.serving.Wait()
}

// saveVote makes a vote durable. A voter that is restarted before its etcd has files needs
// the token: the candidate cannot elect a leader without it, and no one can join before that.
func saveVote(opt Options, token string) error {
	f, err := os.OpenFile(filepath.Join(opt.Dir, firstStartFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteString(token); err == nil && !opt.NoSync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), opt.syncDir(opt.Dir))
}

// savedVote returns the token of saveVote, and whether the member's first start is unfinished.
func savedVote(dir string) (token string, unfinished bool) {
	text, err := os.ReadFile(filepath.Join(dir, firstStartFile))
	return string(text), err == nil
}
