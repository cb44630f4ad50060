package tiering

import (
	"strings"

	"github.com/varve-io/varve/meta"
)

// wideMark begins the key element of a wide name. No other name's element begins with it, because
// it stands for '/' there, and no name begins with a slash.
const wideMark = "~"

// Each character of maskedChars is folded to the character of foldedChars at the same index.
const (
	maskedChars = "ABCDEFGHIJKLMNOPQRSTUVWXYZ:@=+"
	foldedChars = "abcdefghijklmnopqrstuvwxyz._-~"
	hexDigits   = "0123456789abcdef"
)

// streamPath returns the part of a key that names a stream: "<namespace>/<name>", or
// "<namespace>/~<folded name>/<mask>" for a wide name. README.md describes the encoding.
func streamPath(n meta.StreamName) string {
	if !n.Wide() {
		return n.Escaped()
	}
	folded := []byte(strings.ReplaceAll(n.Name, "/", "~"))
	mask := make([]byte, maskLen(len(folded)))
	for i, c := range folded {
		if at := strings.IndexByte(maskedChars, c); at >= 0 {
			folded[i] = foldedChars[at]
			mask[i/4] |= maskBit(i)
		}
	}
	for i, bits := range mask {
		mask[i] = hexDigits[bits]
	}
	return n.Namespace + "/" + wideMark + string(folded) + "/" + string(mask)
}

func maskLen(characters int) int { return (characters + 3) / 4 }
func maskBit(character int) byte { return 8 >> (character % 4) }

// shardPath returns "<stream path>/<incarnation>/<shard>".
func shardPath(id meta.ShardID) string {
	return streamPath(id.Stream) + "/" + meta.Hex(id.Incarnation) + "/" + meta.Hex(uint64(id.Shard))
}

// streamPathLen returns the length of the stream path that begins path, with the slash that
// follows it. It returns 0 if path has too few elements.
func streamPathLen(path string) int {
	_, rest, _ := strings.Cut(path, "/")
	if strings.HasPrefix(rest, wideMark) {
		_, rest, _ = strings.Cut(rest, "/")
	}
	_, rest, ok := strings.Cut(rest, "/")
	if !ok {
		return 0
	}
	return len(path) - len(rest)
}

// cutStreamPath splits "<stream path>/<rest>". It accepts only the spelling of [streamPath].
func cutStreamPath(path string) (n meta.StreamName, rest string, ok bool) {
	end := streamPathLen(path)
	if end == 0 {
		return n, "", false
	}
	path, rest = path[:end-1], path[end:]
	n.Namespace, n.Name, _ = strings.Cut(path, "/")
	if wide, is := strings.CutPrefix(n.Name, wideMark); is {
		folded, mask, _ := strings.Cut(wide, "/")
		n.Name = unfold(folded, mask)
	}
	n.Name = strings.ReplaceAll(n.Name, "~", "/")
	return n, rest, n.Validate() == nil && streamPath(n) == path
}

// unfold restores the characters that a mask marks. The caller verifies the result by encoding it
// again, so a malformed mask needs no error here.
func unfold(folded, mask string) string {
	name := []byte(folded)
	for i := range min(len(name), 4*len(mask)) {
		bits := strings.IndexByte(hexDigits, mask[i/4])
		if at := strings.IndexByte(foldedChars, name[i]); at >= 0 && byte(bits)&maskBit(i) != 0 {
			name[i] = maskedChars[at]
		}
	}
	return string(name)
}
