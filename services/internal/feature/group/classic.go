package group

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"
)

// This file has the stored state of the classic protocol.

// The errors of the classic protocol.
var (
	// ErrMemberIDRequired tells a new member to join again with the id that it was given.
	ErrMemberIDRequired = errors.New("join again with the member id of this response")
	// ErrRebalancing tells a member to join again.
	ErrRebalancing = errors.New("the group is rebalancing: join it again")
	// ErrWrongGeneration says that a request is not of the group's current generation.
	ErrWrongGeneration = errors.New("the generation is not the group's current one: join the group again")
	// ErrFenced says that another client has joined with the member's instance id.
	ErrFenced = errors.New("another client has joined the group with the same instance id")
	// ErrInconsistent says that a client has no protocol in common with the group.
	ErrInconsistent = errors.New("the client has no protocol in common with the members of the group")
	// ErrSessionTimeout says that a session timeout is out of range.
	ErrSessionTimeout = errors.New("the session timeout is out of range")
	// ErrFull says that a group has reached a limit on its size.
	ErrFull = errors.New("the group is too large")
	// ErrNoGroup says that a request names a group that does not exist.
	ErrNoGroup = errors.New("the group does not exist")
)

// Phase is the step that a classic group has reached.
type Phase string

// The phases.
const (
	Empty   Phase = "empty"   // The group has no members.
	Joining Phase = "joining" // The members must join again.
	Syncing Phase = "syncing" // The members of a new generation wait for the leader's assignment.
	Stable  Phase = "stable"  // The members have their assignments.
)

// ClassicState is the part of a [Group] that belongs to the classic protocol.
type ClassicState struct {
	Phase Phase `json:"phase"`
	// Generation counts the rounds of joining. It is the number that clients know.
	Generation int32           `json:"generation"`
	Type       string          `json:"type,omitempty"`     // The kind of client, such as "consumer".
	Protocol   string          `json:"protocol,omitempty"` // The offer that the members have chosen.
	Leader     string          `json:"leader,omitempty"`
	Members    []ClassicMember `json:"members,omitempty"`
}

// ClassicMember is a member of a classic group. Its slices are never changed in place.
type ClassicMember struct {
	ID string `json:"id"`
	// Instance is set for a static member, which keeps its assignment when it restarts.
	Instance string `json:"instance,omitempty"`
	Client   string `json:"client,omitempty"`
	Host     string `json:"host,omitempty"`
	// SessionTimeout is how long the member stays without a heartbeat, and RebalanceTimeout how long
	// it may take to join again.
	SessionTimeout   time.Duration `json:"session_timeout"`
	RebalanceTimeout time.Duration `json:"rebalance_timeout"`
	Offers           []Offer       `json:"offers"` // In the order of preference.
	// Streams has the streams that the offers subscribe to, sorted. It is nil if that is not known.
	Streams []string `json:"streams"`
	Share   Share    `json:"share,omitzero"`
	// Epoch replaces the generation until the first round of a group that was incremental ends. It is of format level 4.
	Epoch int32 `json:"epoch,omitempty"`
}

// newID returns an id for a member that has none. Clients recognize a static leader by its prefix.
func (m *ClassicMember) newID() string {
	return cmp.Or(m.Instance, m.Client) + "-" + strings.ToLower(rand.Text())
}

// Offer is a way of assigning the work that a member supports. The metadata is for the leader.
type Offer struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata,omitempty"`
}

// Share is what the leader has assigned to a member.
type Share struct {
	Data []byte `json:"data,omitempty"`
	// Shards has the shards that Data names, by stream, if that is known.
	Shards map[string][]uint32 `json:"shards,omitempty"`
}

// ClassicMembers returns the members of a classic group. The group may be nil.
func (g *Group) ClassicMembers() []ClassicMember {
	if g == nil || g.Classic == nil {
		return nil
	}
	return g.Classic.Members
}

// Subscriptions returns the streams that the members subscribe to, sorted, and whether that is
// known for all of them.
func Subscriptions(members []ClassicMember) (streams []string, known bool) {
	known = true
	for i := range members {
		if known = known && members[i].Streams != nil; i == 0 || !slices.Equal(members[i].Streams, members[i-1].Streams) {
			streams = append(streams, members[i].Streams...)
		}
	}
	slices.Sort(streams)
	return slices.Compact(streams), known
}

// Metadata returns the metadata of an offer, and whether the member makes that offer.
func (m *ClassicMember) Metadata(protocol string) ([]byte, bool) {
	for _, o := range m.Offers {
		if o.Name == protocol {
			return o.Metadata, true
		}
	}
	return nil, false
}

func (m *ClassicMember) offersSame(o *ClassicMember) bool {
	return slices.EqualFunc(m.Offers, o.Offers, func(a, b Offer) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) })
}

// indexOf returns the place of a member in a list, or -1.
func indexOf(members []ClassicMember, id string) int {
	for i := range members {
		if members[i].ID == id {
			return i
		}
	}
	return -1
}

// empty starts a generation without members.
func (s *ClassicState) empty() {
	*s = ClassicState{Phase: Empty, Generation: s.nextGeneration(), Type: s.Type}
}

// nextGeneration continues at 1 after the largest generation.
func (s *ClassicState) nextGeneration() int32 { return max(s.Generation+1, 1) }

func (s *ClassicState) consistent() bool {
	switch s.Phase {
	case Empty:
		return len(s.Members) == 0
	case Joining, Syncing, Stable:
		return len(s.Members) > 0
	}
	return false
}

// supported reports whether every member makes an offer.
func supported(members []ClassicMember, protocol string) bool {
	for i := range members {
		if _, ok := members[i].Metadata(protocol); !ok {
			return false
		}
	}
	return true
}

// elect returns the protocol that most members prefer among those that all offer. A tie is decided
// by the preference of the first member.
func elect(members []ClassicMember) (winner string) {
	votes := map[string]int{}
	for _, o := range members[0].Offers {
		if supported(members, o.Name) {
			votes[o.Name] = 0
		}
	}
	for _, m := range members {
		for _, o := range m.Offers {
			if _, candidate := votes[o.Name]; candidate {
				votes[o.Name]++
				break
			}
		}
	}
	for _, o := range members[0].Offers {
		if votes[o.Name] > votes[winner] {
			winner = o.Name
		}
	}
	return winner
}
