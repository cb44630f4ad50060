package access

import (
	"context"
	"fmt"
	"io"
)

// Principal is the caller of an operation. The zero value is an anonymous caller.
//
// A principal holds the credential that the caller presented, not the rights that follow from
// it. The [Authorizer] judges the credential at every decision, and a broker that forwards a
// request presents the same credential to the leader.
type Principal struct{ token string }

// Bearer returns the principal that presents token. An empty token is anonymous.
func Bearer(token string) Principal { return Principal{token: token} }

// Token returns the secret that the caller presented, or "" for an anonymous caller.
func (p Principal) Token() string { return p.token }

// Format implements [fmt.Formatter]. It never prints the token.
func (p Principal) Format(f fmt.State, _ rune) {
	text := "anonymous"
	if p.token != "" {
		text = "bearer of a token"
	}
	_, _ = io.WriteString(f, text) // A fmt.State reports its own write errors.
}

// Verb is a kind of operation.
type Verb string

// The verbs. Any scope on an object allows Describe on it.
const (
	Describe Verb = "describe" // Get and list namespaces and streams.
	Read     Verb = "read"     // Read records and check tails.
	Append   Verb = "append"   // Append records.
	Consume  Verb = "consume"  // Commit and list the positions of groups.
	Manage   Verb = "manage"   // Create, change and delete namespaces and streams; trim; fence.
	Cluster  Verb = "cluster"  // Operate brokers, shards, snapshots and the catalog.
	Monitor  Verb = "monitor"  // Only look at those. Cluster includes it.
	Tokens   Verb = "tokens"   // Issue, list, revoke and enable the tokens under one's own.
	Group    Verb = "group"    // Use a group or a queue by its name; see [GroupRights].
)

// The verbs that follow from the kind of a credential. No scope names them, and they have no object.
const (
	Self    Verb = "self"    // Describe or revoke one's own token, or obtain a JWT for it.
	Peer    Verb = "peer"    // Make the calls that are only for brokers.
	Recover Verb = "recover" // Replace the root token.
)

// Work is what a consumer does with a queue or a transactional id. It needs the verb consume itself, which a
// group scope does not replace by read.
const Work Verb = "work"

// Operates reports whether the verb is one of an operator, which apply only to the whole cluster.
func (v Verb) Operates() bool { return v == Cluster || v == Monitor }

// Action is what an operation is about to do, and to which object.
type Action struct {
	Verb      Verb
	Namespace string // Empty for the cluster as a whole.
	Stream    string // The name within the namespace; empty for the namespace as a whole. For [Group], that of a group.
}

// Authorizer decides whether a principal may take an action. It must be safe for concurrent use.
type Authorizer interface {
	// Authorize returns nil to allow the action. A refusal wraps meta.ErrUnauthenticated if the
	// caller is not known, and meta.ErrDenied if the caller lacks the right.
	Authorize(ctx context.Context, p Principal, a Action) error
}

// AllowAll is the [Authorizer] of a server without tokens.
type AllowAll struct{}

// Authorize allows every action.
func (AllowAll) Authorize(context.Context, Principal, Action) error { return nil }
