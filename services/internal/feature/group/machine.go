package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/base/limit/share"
)

// mutation switches off one safety rule, so that the simulator can show that it notices.
type mutation uint8

const (
	intact mutation = iota
	grantBeforeRelease
	releaseAnyGrant
	expireSlowMemberAtOnce
	answerWithoutConfirming
	serveWithoutAnnouncing
	expireOnLoad
	answerBeforeDurable
	trimBeforeRewriting
	stampWithoutChecking
	stampWithoutLineage
	countGenerationsPerGroup
	keepMembersAcrossLineages
	grantAtOnceAfterAbandon
	keepDeletedStreams
)

// machine holds the groups of one partition as the log has them up to next.
//
// A transition returns the group's next version, or nil if nothing has to be stored. The version
// takes effect when it is appended at offset next and passed to apply. Only timers change before.
type machine struct {
	lineage meta.Lineage
	newest  meta.Lineage // Of the records so far.
	next    meta.Offset
	groups  map[Name]*Group
	timers  map[Name]map[string]*timers // For the groups that have members, by member.
	classic map[Name]*classicGroup      // For the groups that have or expect classic members.

	// announced is set once this machine has appended a record. From then on no other coordinator
	// gives out tickets at its offsets. sequence counts the tickets at the offset next.
	announced bool
	sequence  uint64

	sizes               map[Name]int // Of each group's newest record.
	liveBytes, logBytes int          // The sum of sizes, and the size of all records.

	time    meta.Micros  // The wall clock at the current transition.
	memory  *share.Pool  // Of all partitions.
	counted map[Name]int // What each group has added to it.

	mutation mutation
}

// timers are the deadlines of one member. They are not stored.
type timers struct {
	session time.Time
	release time.Time // Zero while no shard of the member is revoked.

	// The assignment in the last answer to an incremental member, and the same if it has confirmed that.
	sent, reported *[]Holding
	epoch          int32     // Of its last request.
	joined         int32     // The epoch that answered its repeated join. In it, the member owns no recalled shard.
	lookBy         time.Time // Until then, grants wait for its next heartbeat, which may find a new stream.

	finished map[Grant]meta.Offset // What a native member has reported; see [Finished].
}

func newMachine(lineage meta.Lineage, start meta.Offset, mutation mutation) *machine {
	return &machine{
		lineage: lineage, next: start, mutation: mutation,
		groups: map[Name]*Group{}, timers: map[Name]map[string]*timers{}, sizes: map[Name]int{},
		classic: map[Name]*classicGroup{}, memory: new(share.Pool), counted: map[Name]int{},
	}
}

// apply takes the record at offset next, whose value has the given size.
func (m *machine) apply(now time.Time, r record, size int) {
	m.next, m.sequence = m.next+1, 0
	m.logBytes += size
	g := r.Group
	// A record of an earlier lineage than one before it is from a coordinator that missed a rewind.
	if m.newest = max(m.newest, r.Lineage); g == nil || r.Lineage < m.newest {
		return
	}
	if r.Lineage != m.lineage && m.mutation != keepMembersAcrossLineages {
		abandoned := r.Lineage.Generation() == m.lineage.Generation() && m.mutation != grantAtOnceAfterAbandon
		g = g.afterRewind(abandoned)
	}
	m.liveBytes -= m.sizes[g.Name]
	if !g.exists() {
		delete(m.groups, g.Name)
		delete(m.sizes, g.Name)
	} else {
		m.groups[g.Name], m.sizes[g.Name] = g, size
		m.liveBytes += size
	}
	m.setTimers(now, g)
	m.setClassicTimers(now, g)
}

func (m *machine) setTimers(now time.Time, g *Group) {
	if len(g.Members) == 0 {
		delete(m.timers, g.Name)
		return
	}
	releasing := map[string]bool{}
	for _, s := range g.Streams {
		for _, slot := range s.Shards {
			releasing[slot.Owner] = releasing[slot.Owner] || slot.Next != ""
		}
	}
	all := make(map[string]*timers, len(g.Members))
	for _, member := range g.Members {
		t := m.timers[g.Name][member.ID]
		if t == nil {
			t = &timers{session: now.Add(member.SessionTimeout)}
		}
		if !releasing[member.ID] {
			t.release = time.Time{}
		} else if t.release.IsZero() {
			t.release = now.Add(member.ReleaseTimeout)
		}
		all[member.ID] = t
	}
	m.timers[g.Name] = all
}

// restartTimers gives every member its whole timeouts again.
func (m *machine) restartTimers(now time.Time) {
	for name := range m.timers {
		clear(m.timers[name])
		m.setTimers(now, m.groups[name])
	}
	for _, name := range slices.Collect(maps.Keys(m.classic)) {
		assigned := m.classic[name].assigned
		delete(m.classic, name)
		for stream, s := range assigned { // The log does not say how long ago these shards were new.
			assigned[stream] = assignedStream{shards: s.shards}
		}
		m.openClassic(name).assigned = assigned
		m.setClassicTimers(now, m.groups[name])
	}
}

// postpone moves every deadline.
func (m *machine) postpone(by time.Duration) {
	for _, c := range m.classic {
		c.postpone(by)
	}
	for _, members := range m.timers {
		for _, t := range members {
			t.session = t.session.Add(by)
			if !t.release.IsZero() {
				t.release = t.release.Add(by)
			}
		}
	}
}

// members counts the members, and the clients that are joining.
func (m *machine) members() (n int) {
	for _, c := range m.classic {
		n += c.size()
	}
	for _, members := range m.timers {
		n += len(members)
	}
	return n
}

// edit returns the next version of a group, which need not exist yet.
func (m *machine) edit(name Name) *Group {
	g := m.groups[name]
	if g == nil {
		g = &Group{Name: name}
	}
	if m.mutation == countGenerationsPerGroup {
		return g.successor(g.Generation + 1)
	}
	return g.successor(uint64(m.next) + 1)
}

// finish assigns the shards of an edited group.
func (m *machine) finish(g *Group) *Group {
	g.assign()
	if m.mutation == grantBeforeRelease {
		for _, s := range g.Streams {
			for i := range s.Shards {
				if s.Shards[i].Next != "" {
					s.Shards[i].Owner = ""
				}
			}
		}
		g.assign()
	}
	return g
}

// StreamState is what the catalog says about one incarnation of a stream.
type StreamState struct {
	Name        string // Within the group's namespace.
	Incarnation meta.Incarnation
	Shards      uint32 // Zero if the incarnation is deleted.
}

// Join asks to add a member to a group, which is created if necessary.
type Join struct {
	Group   Name
	Member  string // A repeated request with the same id has no further effect.
	Client  string
	Streams []StreamState
	// Zero timeouts select the defaults.
	SessionTimeout, ReleaseTimeout time.Duration
}

func (m *machine) join(now time.Time, j Join) (*Group, error) {
	var names []string
	for _, s := range j.Streams {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	g := m.edit(j.Group)
	if m.classic[j.Group] != nil || len(g.IncrementalMembers()) > 0 {
		return nil, meta.Errorf(ErrInUse, "the members of group %s are Kafka clients: stop them first, or use another group", g.Name)
	}
	if err := m.admitGroup(j.Group); err != nil {
		return nil, err
	}
	for _, s := range j.Streams {
		if err := m.addStream(g, g.withoutSurplusGrowth(s, maxShards-g.shards())); err != nil {
			return nil, err
		}
	}
	if known := g.member(j.Member); known != nil {
		if !slices.Equal(known.Streams, names) || known.SessionTimeout != j.SessionTimeout {
			return nil, meta.Errorf(meta.ErrExists, "group %s already has a member %s with other settings: join with another id", g.Name, j.Member)
		}
		return nil, m.renew(now, g.Name, known)
	}
	g.Protocol, g.Classic = Native, nil
	g.Members = append(g.Members, Member{
		ID: j.Member, Client: j.Client, Streams: names, Generation: g.Generation, SessionTimeout: j.SessionTimeout, ReleaseTimeout: j.ReleaseTimeout,
	})
	if err := cmp.Or(g.checkLimits(), m.admitVersion(g)); err != nil {
		return nil, err
	}
	if t := m.timers[g.Name][j.Member]; t != nil { // The id was that of a member of a deleted stream.
		*t = timers{session: now.Add(j.SessionTimeout)}
	}
	return m.finish(g), nil
}

// admitGroup refuses a new group in a namespace that has too many.
func (m *machine) admitGroup(name Name) error {
	if m.groups[name] != nil || m.classic[name] != nil {
		return nil
	}
	n := 0
	for other := range m.groups {
		if other.Namespace == name.Namespace {
			n++
		}
	}
	for other := range m.classic {
		if other.Namespace == name.Namespace && m.groups[other] == nil {
			n++
		}
	}
	if n >= maxGroups {
		return meta.Errorf(ErrTooManyGroups, "namespace %s has too many groups to create %s: list them and delete those that are no longer used", name.Namespace, name)
	}
	return nil
}

// addStream adds a stream to an edited group, in place of an earlier incarnation, or adds the
// shards that it has gained.
func (m *machine) addStream(g *Group, s StreamState) error {
	switch known := g.stream(s.Name); {
	case known == nil:
	case known.Incarnation == s.Incarnation:
		known.grow(s.Shards)
		return nil
	case m.mutation == keepDeletedStreams:
		return nil
	case known.Incarnation > s.Incarnation:
		return meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d was deleted", g.Name.Stream(s.Name), s.Incarnation)
	default:
		g.removeStreams(s.Name)
	}
	at, _ := g.findStream(s.Name)
	g.Streams = slices.Insert(g.Streams, at, Stream{Name: s.Name, Incarnation: s.Incarnation, Shards: make([]Slot, s.Shards)})
	return nil
}

// grow adds the shards that a stream of an edited group has gained.
func (s *Stream) grow(shards uint32) {
	if int(shards) <= len(s.Shards) {
		return
	}
	s.Initial = cmp.Or(s.Initial, uint32(len(s.Shards)))
	s.Shards = append(s.Shards, make([]Slot, int(shards)-len(s.Shards))...)
}

// renew extends a member's session, unless the member is late in releasing a shard. Such a member
// expires with its session, because it may rely on its last heartbeat until then.
func (m *machine) renew(now time.Time, name Name, member *Member) error {
	t := m.timers[name][member.ID]
	if !t.release.IsZero() && now.After(t.release) {
		if m.mutation == expireSlowMemberAtOnce {
			t.session = now
		}
		return meta.Errorf(ErrUnknownMember, "member %s of group %s did not release a revoked shard within %s: leave and join again, and raise the release timeout if a record takes that long",
			member.ID, name, member.ReleaseTimeout)
	}
	t.session = now.Add(member.SessionTimeout)
	return nil
}

// Caller names a member in a request.
type Caller struct {
	Group  Name
	Member string
	// Streams are those that the caller is authorized for. They must include the member's.
	Streams []string
}

func unknownMember(name Name, id string) error {
	return meta.Errorf(ErrUnknownMember, "group %s has no member %s: it has left or expired, its streams were deleted, or the cluster was restored; stop processing its shards and join again", name, id)
}

func (m *machine) caller(c Caller) (*Member, error) {
	member := m.groups[c.Group].member(c.Member)
	if member == nil || m.groups[c.Group].Protocol == Incremental {
		return nil, unknownMember(c.Group, c.Member)
	}
	for _, name := range member.Streams {
		if !slices.Contains(c.Streams, name) {
			return nil, meta.Invalidf("the request must name every stream with which member %s joined group %s", c.Member, c.Group)
		}
	}
	return member, nil
}

// heartbeat renews a session and frees the released shards. It ignores a grant that has ended.
func (m *machine) heartbeat(now time.Time, c Caller, released []Grant) (*Group, error) {
	member, err := m.caller(c)
	if err == nil {
		err = m.renew(now, c.Group, member)
	}
	if err != nil || len(released) == 0 {
		return nil, err
	}
	g, changed := m.edit(c.Group), false
	for _, grant := range released {
		if s := g.stream(grant.Stream); m.mutation == releaseAnyGrant && s != nil && int(grant.Shard) < len(s.Shards) {
			grant.Generation = s.Shards[grant.Shard].Generation
		}
		if slot := g.slot(c.Member, grant); slot != nil {
			if slot.Next != "" { // The member makes progress, so its other revoked shards get more time.
				m.timers[c.Group][c.Member].release = time.Time{}
			}
			slot.Owner, slot.Generation, changed = "", 0, true
		}
	}
	if !changed {
		return nil, nil
	}
	g.touch(c.Member)
	return m.finish(g), nil
}

// leave removes a member. It is no error if the member is gone already.
func (m *machine) leave(c Caller) (*Group, error) {
	if m.groups[c.Group].member(c.Member) == nil {
		return nil, nil
	}
	if _, err := m.caller(c); err != nil {
		return nil, err
	}
	g := m.edit(c.Group)
	g.removeMember(c.Member)
	return m.finish(g), nil
}

// due returns the groups in which a deadline has passed, in order.
func (m *machine) due(now time.Time) (names []Name) {
	for name, c := range m.classic {
		if c.due(now) {
			names = append(names, name)
		}
	}
	for name, members := range m.timers {
		for _, t := range members {
			if now.After(t.session) {
				names = append(names, name)
				break
			}
		}
	}
	slices.SortFunc(names, Name.Compare)
	return names
}

// expire removes the members of a group whose sessions have ended.
func (m *machine) expire(now time.Time, name Name) (_ *Group, expired []string) {
	if m.classic[name] != nil {
		return m.expireClassic(now, name)
	}
	for id, t := range m.timers[name] {
		if now.After(t.session) {
			expired = append(expired, id)
		}
	}
	if len(expired) == 0 {
		return nil, nil
	}
	g := m.edit(name)
	for _, id := range expired {
		g.removeMember(id)
	}
	return m.finish(g), expired
}

// observe removes the streams that are deleted, and adds the shards that others have gained
// if they fit into the group's record. Deletions come first, because they make space.
func (m *machine) observe(name Name, states []StreamState) *Group {
	g := m.edit(name)
	var deleted []string
	for _, state := range states {
		if s := g.stream(state.Name); s != nil && s.Incarnation == state.Incarnation && state.Shards == 0 && m.mutation != keepDeletedStreams {
			deleted = append(deleted, state.Name)
		}
	}
	changed := len(deleted) > 0
	g.removeStreams(deleted...)
	for _, state := range slices.SortedFunc(slices.Values(states), func(a, b StreamState) int { return cmp.Compare(a.Shards, b.Shards) }) {
		if s := g.stream(state.Name); s != nil && s.Incarnation == state.Incarnation && int(state.Shards) > len(s.Shards) {
			before := *s
			s.grow(state.Shards)
			if g.fits() {
				changed = true
			} else {
				*s = before
			}
		}
	}
	if !changed {
		return nil
	}
	return m.finish(g)
}

// forget removes streams that no member reads. With the last one, the group is deleted.
func (m *machine) forget(name Name, streams []string) (*Group, error) {
	g := m.edit(name)
	before := len(g.Streams)
	for _, stream := range streams {
		if err := g.RequireIdle(stream); err != nil {
			return nil, err
		}
	}
	g.removeStreams(streams...)
	if len(g.Streams) == 0 && g.Classic != nil && m.classic[name] == nil {
		g.Classic = nil
	} else if len(g.Streams) == before {
		return nil, nil
	}
	return g, nil
}

// Commit describes commits to shards of one stream, which need a stamp.
type Commit struct {
	Group       Name
	Stream      string
	Incarnation meta.Incarnation
	// Member is empty for a commit from outside the group, such as a reset.
	Member string
	Grants []Grant // The member's ownership of each shard, in Stream.
}

// stamps checks that a member owns the shards, and returns the stamp for each.
//
// A commit from outside is allowed while no member reads the stream. It gets a single stamp, which
// is above those of all earlier members and below those of all later ones.
func (m *machine) stamps(c Commit) (stamps []entry.Stamp, _ error) {
	g, lineage := m.groups[c.Group], uint64(m.lineage)
	if m.mutation == stampWithoutLineage {
		lineage = 1
	}
	if c.Member == "" {
		if g != nil {
			if s := g.stream(c.Stream); g.Classic != nil || s != nil && s.Incarnation == c.Incarnation {
				if err := g.RequireIdle(c.Stream); err != nil {
					return nil, err
				}
			}
		}
		return []entry.Stamp{{Lineage: lineage, Generation: uint64(m.next)}}, nil
	}
	if g.member(c.Member) == nil || g.Protocol == Incremental {
		return nil, unknownMember(c.Group, c.Member)
	}
	for _, grant := range c.Grants {
		if m.mutation == stampWithoutChecking {
			grant.Generation = g.Generation
		} else if grant.Stream = c.Stream; g.slot(c.Member, grant) == nil || g.stream(c.Stream).Incarnation != c.Incarnation {
			return nil, meta.Errorf(ErrNotAssigned, "shard %d of stream %s is not assigned to member %s of group %s in generation %d: stop processing it",
				grant.Shard, c.Group.Stream(c.Stream), c.Member, c.Group, grant.Generation)
		}
		stamps = append(stamps, entry.Stamp{Lineage: lineage, Generation: grant.Generation})
	}
	return stamps, nil
}

// sorted returns the groups in the order of their names.
func (m *machine) sorted() []*Group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *Group) int { return a.Name.Compare(b.Name) })
}
