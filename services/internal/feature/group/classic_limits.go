package group

import (
	"cmp"
	"encoding/base64"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/varve-io/varve/meta"
)

// The limits of a classic group. The three sizes are those of the parts of its record, which
// therefore fits into one batch.
const (
	// MaxClassicStreams is the most streams that a member subscribes to, or a group commits to.
	MaxClassicStreams = 4096
	maxOffersBytes    = 1536 << 10
	maxSharesBytes    = 1536 << 10
	maxStreamsBytes   = 768 << 10

	// MaxOffers is the most protocols that a member offers.
	MaxOffers = 32
	maxLabel  = 255

	minClassicSession = 6 * time.Second
)

func checkLabel(what, label string) error {
	if len(label) > maxLabel || !utf8.ValidString(label) || strings.ContainsFunc(label, unicode.IsControl) {
		return meta.Invalidf("the %s is not valid: use at most %d bytes of text without control characters", what, maxLabel)
	}
	return nil
}

// printable returns a name that only describes a client, in a form that is safe to store and print.
func printable(name string) string {
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || unicode.IsControl(r) {
			return '?'
		}
		return r
	}, name[:min(len(name), maxClient)])
}

// normalize checks a request to join.
func (j *ClassicJoin) normalize() error {
	m := &j.Member
	m.Client, m.Host, m.Share = printable(m.Client), printable(m.Host), Share{}
	if m.RebalanceTimeout <= 0 {
		m.RebalanceTimeout = m.SessionTimeout
	}
	switch {
	case m.SessionTimeout < minClassicSession || m.SessionTimeout > maxSessionTimeout:
		return meta.Errorf(ErrSessionTimeout, "session timeout %s is out of range: use 6s to 30m", m.SessionTimeout)
	case j.Type == "" || len(m.Offers) == 0 || len(m.Offers) > MaxOffers:
		return meta.Errorf(ErrInconsistent, "a member needs a protocol type and 1 to %d protocols", MaxOffers)
	case len(m.Streams) > MaxClassicStreams:
		return meta.Errorf(ErrFull, "a member cannot subscribe to %d streams: the maximum is %d", len(m.Streams), MaxClassicStreams)
	}
	err := cmp.Or(checkLabel("protocol type", j.Type), checkLabel("instance id", m.Instance))
	for _, o := range m.Offers {
		if err = cmp.Or(err, checkLabel("protocol name", o.Name)); o.Name == "" {
			return meta.Errorf(ErrInconsistent, "a protocol has no name")
		}
	}
	return err
}

// textBytes is at least the size of a string in JSON, with a separator.
func textBytes(s string) int {
	n := len(s) + 3
	for _, r := range s {
		if r < ' ' || r > '~' || strings.ContainsRune(`"\<>&`, r) {
			n += 5
		}
	}
	return n
}

// offersBytes is at least the size of the member in a record, without its share.
func (m *ClassicMember) offersBytes() int {
	n := 160 + textBytes(m.ID) + textBytes(m.Instance) + textBytes(m.Client) + textBytes(m.Host)
	for _, o := range m.Offers {
		n += 24 + textBytes(o.Name) + base64.StdEncoding.EncodedLen(len(o.Metadata))
	}
	for _, name := range m.Streams {
		n += len(name) + 3 // The name of a stream needs no escapes.
	}
	return n
}

// bytes is at least the size of the share in a record.
func (s *Share) bytes() int {
	n := 32 + base64.StdEncoding.EncodedLen(len(s.Data))
	for name, shards := range s.Shards {
		n += textBytes(name) + 3
		for _, shard := range shards {
			for n += 2; shard > 9; shard /= 10 {
				n++
			}
		}
	}
	return n
}

// checkRoster refuses a member that the others leave no space for.
func checkRoster(name Name, others []ClassicMember, member *ClassicMember, invited int) error {
	if len(others)+invited >= maxMembers {
		return meta.Errorf(ErrFull, "group %s has reached its limit of %d members", name, maxMembers)
	}
	size := member.offersBytes()
	for i := range others {
		size += others[i].offersBytes()
	}
	if size > maxOffersBytes {
		return meta.Errorf(ErrFull, "the members of group %s would take %d bytes, and the maximum is %d: use fewer members or streams", name, size, maxOffersBytes)
	}
	return nil
}

// checkStreams refuses a version that a commit has given too many streams.
func (g *Group) checkStreams() error {
	if g.Classic == nil {
		return g.checkLimits()
	}
	size := 0
	for _, s := range g.Streams {
		size += 64 + len(s.Name) + 3*len(s.Shards)
	}
	if len(g.Streams) > MaxClassicStreams || size > maxStreamsBytes {
		return meta.Errorf(ErrFull, "group %s has positions in too many streams (%d): use another group", g.Name, len(g.Streams))
	}
	return nil
}
