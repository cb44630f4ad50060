package group

import (
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
)

// The timeouts of a member that names none.
const (
	DefaultSessionTimeout = 15 * time.Second
	DefaultReleaseTimeout = 5 * time.Minute
)

// The limits of one group. They keep its record within one batch.
const (
	MaxStreams       = 256
	maxMembers       = 1000
	maxShards        = 4096
	maxSubscriptions = 4096 // Pairs of a member and a stream.
	maxMemberID      = 64
	maxClient        = 128
	// maxNameBytes replaces MaxStreams and maxSubscriptions in an incremental group. It is what those allow with the longest names.
	maxNameBytes = MaxStreams*(streamBytes+249) + maxSubscriptions*(subscriptionBytes+249)
	// What a record takes for a stream and for a subscription, beyond the stream's name.
	streamBytes, subscriptionBytes = 64, 3

	minTimeout        = time.Second
	maxSessionTimeout = 30 * time.Minute
	maxReleaseTimeout = 24 * time.Hour

	// maxGroups bounds the groups of one namespace in one partition.
	maxGroups = 1024
)

// ErrTooManyGroups refuses a new group in a namespace that has too many in its partition.
var ErrTooManyGroups = meta.Invalidf("too many groups")

// ValidateMemberID checks the id of a member. The error is a [meta.ErrInvalid].
func ValidateMemberID(id string) error {
	if len(id) > maxMemberID || meta.ValidateGroup(id) != nil {
		return meta.Invalidf("the member id is missing or not valid: use 1 to %d characters of A-Z a-z 0-9 . _ - : @ = +", maxMemberID)
	}
	return nil
}

// normalize checks a request to join, and fills in the default timeouts.
func (j *Join) normalize() error {
	j.SessionTimeout = cmp.Or(j.SessionTimeout, DefaultSessionTimeout)
	j.ReleaseTimeout = cmp.Or(j.ReleaseTimeout, DefaultReleaseTimeout)
	switch {
	case len(j.Streams) == 0 || len(j.Streams) > MaxStreams:
		return meta.Invalidf("a member cannot read %d streams: name 1 to %d", len(j.Streams), MaxStreams)
	case len(j.Client) > maxClient || !utf8.ValidString(j.Client) || strings.ContainsFunc(j.Client, unicode.IsControl):
		return meta.Invalidf("the client's name is not valid: use at most %d bytes of text without control characters", maxClient)
	case j.SessionTimeout < minTimeout || j.SessionTimeout > maxSessionTimeout:
		return meta.Invalidf("session timeout %s is out of range: use 1s to 30m", j.SessionTimeout)
	case j.ReleaseTimeout < minTimeout || j.ReleaseTimeout > maxReleaseTimeout:
		return meta.Invalidf("release timeout %s is out of range: use 1s to 24h", j.ReleaseTimeout)
	}
	return ValidateMemberID(j.Member)
}

const fewerStreams = "use another group, or delete this one in the streams that it no longer reads"

func (g *Group) shards() (n int) {
	for _, s := range g.Streams {
		n += len(s.Shards)
	}
	return n
}

// fits reports whether the shards of a group are within the limit of its protocol.
func (g *Group) fits() bool {
	if g.Classic != nil {
		return g.checkStreams() == nil
	}
	return g.shards() <= maxShards && g.checkIncrementalBytes() == nil
}

// checkLimits refuses a version that a joining member has made too large.
func (g *Group) checkLimits() error {
	members, subscriptions := 0, 0
	for _, m := range g.Members {
		if m.ID != formerMembers { // All those for which it stands must be able to join again.
			members, subscriptions = members+1, subscriptions+len(m.Streams)
		}
	}
	check := func(what string, n, most int, advice string) error {
		if n > most {
			return meta.Invalidf("group %s would have %d %s, and the maximum is %d: %s", g.Name, n, what, most, advice)
		}
		return nil
	}
	err := cmp.Or(check("members", members, maxMembers, "stop some members"), check("shards", g.shards(), maxShards, fewerStreams))
	if g.Protocol == Incremental {
		return cmp.Or(err, check("bytes of topic names", g.nameBytes(), maxNameBytes, "use fewer members or topics"), g.checkIncrementalBytes())
	}
	return cmp.Or(err,
		check("streams", len(g.Streams), MaxStreams, fewerStreams),
		check("subscriptions of a member to a stream", subscriptions, maxSubscriptions, "use fewer members or streams"),
	)
}

// nameBytes returns what the streams and the members' lists of them take in a group's record.
func (g *Group) nameBytes() (n int) {
	for _, s := range g.Streams {
		n += streamBytes + len(s.Name)
	}
	for _, m := range g.Members {
		if m.ID == formerMembers {
			continue
		}
		for _, name := range m.Streams {
			n += subscriptionBytes + len(name)
		}
	}
	return n
}
