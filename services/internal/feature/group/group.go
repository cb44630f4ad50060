package group

import (
	"cmp"
	"errors"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
)

// Partitions is the number of shards of the coordinators' log. It is part of the stored format.
const Partitions = 16

// The errors of this package that package meta has no kind for.
var (
	// ErrUnknownMember says that a member has left or expired. It owns nothing and must join again.
	ErrUnknownMember = errors.New("unknown member")
	// ErrNotAssigned says that a member does not own a shard in the generation that it names.
	ErrNotAssigned = errors.New("shard is not assigned to the member")
	// ErrInUse says that the group's members, or its mode, rule out the operation.
	ErrInUse = errors.New("group is in use")
)

// Name is a group's name within its namespace.
type Name struct {
	Namespace string `json:"namespace"`
	Group     string `json:"group"`
}

// ParseName parses "namespace/group". A name without a slash is in the default namespace.
func ParseName(s string) (Name, error) {
	namespace, group, ok := strings.Cut(s, "/")
	if !ok {
		namespace, group = meta.DefaultNamespace, s
	}
	return Name{namespace, group}, cmp.Or(meta.ValidateNamespace(namespace), meta.ValidateGroup(group))
}

// String returns "namespace/group".
func (n Name) String() string { return n.Namespace + "/" + n.Group }

// Compare orders names by namespace, then by group.
func (n Name) Compare(o Name) int {
	return cmp.Or(strings.Compare(n.Namespace, o.Namespace), strings.Compare(n.Group, o.Group))
}

// Partition returns the shard of the log that holds the group. It is part of the stored format.
//
// It does not depend on the namespace. An undelete can copy a stream, with the stamps of its
// groups, into another namespace, and only stamps of one partition can be compared.
func (n Name) Partition() uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(n.Group)) // A hash never fails.
	sum := h.Sum32()
	return (sum ^ sum>>16) % Partitions
}

// Stream returns the full name of a stream in the group's namespace.
func (n Name) Stream(name string) meta.StreamName {
	return meta.StreamName{Namespace: n.Namespace, Name: name}
}

// Protocol says how the members of a group talk to their coordinator.
type Protocol string

// The protocols.
const (
	Native  Protocol = "native"  // The coordinator assigns the shards.
	Classic Protocol = "classic" // One member assigns the work, as in Kafka.
	// Incremental is the native protocol for Kafka clients. It is of format level 3.
	Incremental Protocol = "incremental"
)

// Group is one version of a group. A version that the coordinator has returned is never changed.
type Group struct {
	Name       Name     `json:"name"`
	Protocol   Protocol `json:"protocol,omitempty"`
	Generation uint64   `json:"generation"`
	// Streams has, by name, the streams that native members read now or have read before, and those
	// to which classic clients have committed.
	Streams []Stream `json:"streams,omitempty"`
	Members []Member `json:"members,omitempty"` // In the order in which they joined.
	// Classic is set if that is the protocol. Members is then empty, and no shard has an owner.
	Classic *ClassicState `json:"classic,omitempty"`

	Epoch int32       `json:"epoch,omitempty"` // The last one that an incremental member was given.
	Used  meta.Micros `json:"used,omitempty"`  // When its last Kafka member left or, roughly, a client committed from outside.
}

// exists reports whether the version is not a deletion.
func (g *Group) exists() bool { return len(g.Streams)+len(g.Members) > 0 || g.Classic != nil }

// Stream is one incarnation of a stream, with the owners of its shards.
type Stream struct {
	Name        string           `json:"name"` // Within the group's namespace.
	Incarnation meta.Incarnation `json:"incarnation"`
	Shards      []Slot           `json:"shards"`
	// Initial is the number of shards when the group first read the stream, or 0 if it has gained none since.
	Initial uint32 `json:"initial,omitempty"`
}

// InitialShards returns the number of shards that a stream had when the group first read it, or 0.
func (g *Group) InitialShards(stream string) uint32 {
	if s := g.stream(stream); s != nil {
		return cmp.Or(s.Initial, uint32(len(s.Shards)))
	}
	return 0
}

// Slot says who owns a shard. The zero value is a shard without an owner.
type Slot struct {
	Owner      string `json:"owner,omitempty"`
	Generation uint64 `json:"generation,omitempty"` // In which the shard was granted to Owner.
	// Next is set if the shard is revoked. It is the member that gets the shard when Owner has
	// released it. A revocation that Owner may know of is never withdrawn, so Next may be Owner.
	Next string `json:"next,omitempty"`

	// An incremental Owner was told of the grant in Epoch, which is 0 before that. Recalled says that
	// it was also told of the revocation.
	Epoch    int32 `json:"epoch,omitempty"`
	Recalled bool  `json:"recalled,omitempty"`
}

// Member is a member of a group.
type Member struct {
	ID         string   `json:"id"`
	Client     string   `json:"client,omitempty"` // A description for people.
	Streams    []string `json:"streams"`          // Sorted. Only an incremental member may have none.
	Generation uint64   `json:"generation"`       // In which its assignment last changed.
	// SessionTimeout is how long the member stays without a heartbeat, and ReleaseTimeout how long
	// it may take to release a revoked shard.
	SessionTimeout time.Duration `json:"session_timeout"`
	ReleaseTimeout time.Duration `json:"release_timeout"`

	Incremental IncrementalState `json:"incremental,omitzero"`
}

// Grant is a member's ownership of one shard.
type Grant struct {
	Stream     string // Within the group's namespace.
	Shard      uint32
	Generation uint64
}

// Assignment is what a member owns.
type Assignment struct {
	Member
	Incarnations  []meta.Incarnation // Of Member.Streams.
	InitialShards []uint32           // Likewise.
	Assigned      []Grant
	Revoked       []Grant // The member still owns these, and must release them.
}

// Assignment returns what a member owns, and whether the group has that member.
func (g *Group) Assignment(id string) (Assignment, bool) {
	m := g.member(id)
	if m == nil {
		return Assignment{}, false
	}
	a := Assignment{Member: *m}
	for _, name := range m.Streams {
		s := g.stream(name)
		a.Incarnations = append(a.Incarnations, s.Incarnation)
		a.InitialShards = append(a.InitialShards, g.InitialShards(name))
		for shard, slot := range s.Shards {
			switch grant := (Grant{name, uint32(shard), slot.Generation}); {
			case slot.Owner != id:
			case slot.Next == "":
				a.Assigned = append(a.Assigned, grant)
			default:
				a.Revoked = append(a.Revoked, grant)
			}
		}
	}
	return a, true
}

// StreamNames returns the group's streams and those that its classic members subscribe to, sorted.
func (g *Group) StreamNames() []string {
	names, _ := Subscriptions(g.ClassicMembers())
	for _, s := range g.Streams {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Incarnation returns the incarnation of one of the group's streams, or 0 if it has no such stream.
func (g *Group) Incarnation(stream string) meta.Incarnation {
	if s := g.stream(stream); s != nil {
		return s.Incarnation
	}
	return 0
}

// RequireIdle returns an [ErrInUse] if a member reads the stream.
func (g *Group) RequireIdle(stream string) error {
	inUse := func(timeout time.Duration) error {
		return meta.Errorf(ErrInUse, "group %s has members that read stream %s: stop them first; a member that has crashed is removed after its session timeout of %s",
			g.Name, g.Name.Stream(stream), timeout)
	}
	if i := slices.IndexFunc(g.Members, func(m Member) bool { return m.reads(stream) }); i >= 0 {
		return inUse(g.Members[i].SessionTimeout)
	}
	for _, m := range g.ClassicMembers() {
		if m.Streams == nil || slices.Contains(m.Streams, stream) {
			return inUse(m.SessionTimeout)
		}
	}
	return nil
}

func (m *Member) reads(stream string) bool {
	_, found := slices.BinarySearch(m.Streams, stream)
	return found
}

// member returns nil if there is no such member. The group may be nil.
func (g *Group) member(id string) *Member {
	for i := 0; g != nil && i < len(g.Members); i++ {
		if g.Members[i].ID == id {
			return &g.Members[i]
		}
	}
	return nil
}

func (g *Group) findStream(name string) (int, bool) {
	return slices.BinarySearchFunc(g.Streams, name, func(s Stream, name string) int { return strings.Compare(s.Name, name) })
}

// stream returns nil if there is no such stream.
func (g *Group) stream(name string) *Stream {
	if i, found := g.findStream(name); found {
		return &g.Streams[i]
	}
	return nil
}

// slot returns the slot of a grant if the member still owns it, and nil otherwise.
func (g *Group) slot(member string, grant Grant) *Slot {
	s := g.stream(grant.Stream)
	if s == nil || int(grant.Shard) >= len(s.Shards) {
		return nil
	}
	if slot := &s.Shards[grant.Shard]; slot.Owner == member && slot.Generation == grant.Generation {
		return slot
	}
	return nil
}

// successor returns a version of the group that may be changed.
func (g *Group) successor(generation uint64) *Group {
	next := *g
	next.Generation, next.Streams, next.Members = generation, slices.Clone(g.Streams), slices.Clone(g.Members)
	for i := range next.Streams {
		next.Streams[i].Shards = slices.Clone(next.Streams[i].Shards)
	}
	if g.Classic != nil {
		next.Classic = new(*g.Classic)
		next.Classic.Members = slices.Clone(g.Classic.Members)
	}
	return &next
}

// formerMembers is the id of a member that stands for those from before an abandon. No client can
// use it, because it is not a valid id.
const formerMembers = "(former members)"

// afterRewind returns the group without its members. Later versions may have been lost, so its owners
// prove nothing. After an abandon, unlike after a restore, the members may still be processing any
// shard. One member then takes their place, and owns all shards until it expires.
func (g *Group) afterRewind(abandoned bool) *Group {
	next := g.successor(g.Generation)
	next.Members = nil
	if g.occupied() {
		next.Used = 0 // It was in use until the rewind.
	}
	if len(next.ClassicMembers()) > 0 {
		next.Classic.empty()
	}
	var slot Slot
	if abandoned && len(g.Members) > 0 {
		former := Member{ID: formerMembers, Generation: g.Generation, ReleaseTimeout: DefaultReleaseTimeout}
		for _, m := range g.Members {
			former.SessionTimeout = max(former.SessionTimeout, m.SessionTimeout)
		}
		for _, s := range g.Streams {
			former.Streams = append(former.Streams, s.Name)
		}
		next.Members, slot = []Member{former}, Slot{Owner: former.ID, Generation: g.Generation}
	}
	for _, s := range next.Streams {
		for i := range s.Shards {
			s.Shards[i] = slot
		}
	}
	return next
}

// touch records that a member's assignment changes in this version.
func (g *Group) touch(id string) {
	if m := g.member(id); m != nil {
		m.Generation = g.Generation
	}
}

// removeMember removes a member and frees its shards.
func (g *Group) removeMember(id string) {
	g.Members = slices.DeleteFunc(g.Members, func(m Member) bool { return m.ID == id })
	for _, s := range g.Streams {
		for i := range s.Shards {
			if slot := &s.Shards[i]; slot.Owner == id {
				*slot = Slot{Next: slot.Next}
			}
		}
	}
}

// removeStreams removes streams, the subscriptions to them, and the native members that read nothing else.
func (g *Group) removeStreams(names ...string) {
	names = slices.Sorted(slices.Values(names))
	removed := func(name string) bool {
		_, found := slices.BinarySearch(names, name)
		return found
	}
	g.Streams = slices.DeleteFunc(g.Streams, func(s Stream) bool { return removed(s.Name) })
	for i := range g.Members {
		if m := &g.Members[i]; slices.ContainsFunc(names, m.reads) {
			m.Streams = slices.DeleteFunc(slices.Clone(m.Streams), removed)
			m.Generation = g.Generation
		}
	}
	g.Members = slices.DeleteFunc(g.Members, func(m Member) bool { return len(m.Streams) == 0 && g.Protocol != Incremental })
}
