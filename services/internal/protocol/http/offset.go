package http

import (
	"encoding/binary"
	"encoding/hex"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// position is what the protocol calls an offset. Its text is the four fields in fixed-width hex, so
// the positions of one shard sort as text, also across a change of lineage.
type position struct {
	incarnation meta.Incarnation
	shard       uint32
	lineage     meta.Lineage
	offset      meta.Offset
}

// positionWidths is the number of bytes of each field in the text.
func positionWidths() [4]int { return [...]int{8, 2, 8, 8} }

const positionLength = 2*(8+2+8+8) + 3

func tailOf(e recordapi.ShardEnds) position {
	return position{e.Incarnation, e.Shard, e.Lineage, e.Tail}
}

func (p position) String() string {
	var raw [8]byte
	text := make([]byte, 0, positionLength+1)
	for i, field := range [...]uint64{uint64(p.incarnation), uint64(p.shard), uint64(p.lineage), uint64(p.offset)} {
		binary.BigEndian.PutUint64(raw[:], field)
		text = append(hex.AppendEncode(text, raw[8-positionWidths()[i]:]), '_')
	}
	return string(text[:positionLength])
}

// parsePosition accepts only the text that [position.String] returns for a possible position.
func parsePosition(what, text string) (position, error) {
	var fields [4]uint64
	if len(text) == positionLength {
		at := 0
		for i, width := range positionWidths() {
			var raw [8]byte
			_, _ = hex.Decode(raw[8-width:], []byte(text[at:at+2*width])) // The comparison below finds a bad digit.
			fields[i], at = binary.BigEndian.Uint64(raw[:]), at+2*width+1
		}
	}
	p := position{meta.Incarnation(fields[0]), uint32(fields[1]), meta.Lineage(fields[2]), meta.Offset(fields[3])}
	if p.String() != text || p.incarnation == 0 || p.shard >= meta.ShardLimit || p.offset > meta.MaxOffset {
		return position{}, invalid("%s %.80q is not valid: use a value that the server returned in %s", what, text, headerNextOffset)
	}
	return p, nil
}

// checkShard refuses a position of another shard than the request's.
func (p position) checkShard(shard uint32) error {
	if p.shard != shard {
		return invalid("the offset belongs to shard %d, but the request is for shard %d", p.shard, shard)
	}
	return nil
}
