package replica

import (
	"strconv"
	"strings"

	"github.com/varve-io/varve/meta"
)

// A trim moves a group over offsets without readable records. Its reader does not know that, and may make its next
// commit depend on the old offset. So the position keeps that offset in its metadata, which the next commit replaces.

const gapPrefix = "\x00gap:"

// MetadataAfterGap returns the metadata with which a position is moved over a gap. A group with members gets no note
// of it, because their commits depend on stamps.
func (p *Position) MetadataAfterGap() string {
	if p.extended() {
		return p.Metadata
	}
	return gapPrefix + strconv.FormatUint(uint64(p.Offset), 10)
}

// gapStart returns the offset that was committed last, if trims have moved the position since.
func (p *Position) gapStart() (_ meta.Offset, moved bool) {
	text, moved := strings.CutPrefix(p.Metadata, gapPrefix)
	if !moved {
		return 0, false
	}
	offset, err := strconv.ParseUint(text, 10, 64)
	return meta.Offset(offset), err == nil
}

// wasAtBeforeGap reports whether only trims have moved the position from an offset.
func (p *Position) wasAtBeforeGap(offset meta.Offset) bool {
	start, moved := p.gapStart()
	return moved && start <= offset && offset < p.Offset
}
