package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/pierrec/lz4/v4"
)

var errLZ4 = errors.New("not a valid LZ4 frame")

// verifyLZ4 checks frames against the specification, including their header, block and content
// checksums. The frames must have passed unlz4, which bounds their decompressed size.
func verifyLZ4(src []byte) error {
	r := lz4.NewReader(bytes.NewReader(src))
	defer r.Reset(nil) // Reset returns the block buffers to the library's pools.
	switch _, err := r.WriteTo(io.Discard); {
	case err == nil:
		return nil
	case errors.Is(err, lz4.ErrInvalidHeaderChecksum), errors.Is(err, lz4.ErrInvalidBlockChecksum), errors.Is(err, lz4.ErrInvalidFrameChecksum):
		return invalidf(ErrChecksum, "%v", err)
	default:
		return invalidf(nil, "%v: %v", errLZ4, err)
	}
}

// unlz4 decodes LZ4 frames (lz4_Frame_format.md) to the end of dst, at most most bytes in all.
//
// It accepts exactly the frames that release 1d48396 accepted. Stored batches may hold any of them,
// and that release must be able to read new batches. It therefore cannot use [lz4.Reader]: it
// ignores the checksums, the content size, the BD byte and the reserved bits, and it refuses legacy
// and skippable frames.
//
//	magic | FLG | BD | content size? 8 | dictionary id? 4 | header checksum 1 |
//	(block size 4, top bit: stored | block | checksum? 4) ... | 0 x 4 | content checksum? 4
func unlz4(dst, src []byte, most int) ([]byte, error) {
	start := len(dst)
	for len(src) > 0 {
		if len(src) < 7 || binary.LittleEndian.Uint32(src) != 0x184d2204 {
			return nil, errLZ4
		}
		flags := src[4]
		if flags>>6 != 1 || flags&0x01 != 0 { // version 1; dictionaries are not for batches
			return nil, errLZ4
		}
		head := 7
		if flags&0x08 != 0 {
			head += 8
		}
		if len(src) < head {
			return nil, errLZ4
		}
		src = src[head:]
		frame := len(dst)
		for {
			if len(src) < 4 {
				return nil, errLZ4
			}
			word := binary.LittleEndian.Uint32(src)
			src = src[4:]
			if word == 0 {
				break
			}
			n, stored := uint64(word&math.MaxInt32), word>>31 == 1
			if n > uint64(len(src)) {
				return nil, errLZ4
			}
			block := src[:n]
			src = src[n:]
			if flags&0x10 != 0 {
				if len(src) < 4 {
					return nil, errLZ4
				}
				src = src[4:]
			}
			if stored {
				if len(block) > most-(len(dst)-start) {
					return nil, errLZ4
				}
				dst = append(dst, block...)
				continue
			}
			window := frame
			if flags&0x20 != 0 { // blocks are independent of one another
				window = len(dst)
			}
			var err error
			if dst, err = unlz4Block(dst, block, window, start+most); err != nil {
				return nil, err
			}
		}
		if flags&0x04 != 0 {
			if len(src) < 4 {
				return nil, errLZ4
			}
			src = src[4:]
		}
	}
	return dst, nil
}

// unlz4Block decodes one block (lz4_Block_format.md) to the end of dst, which may
// grow up to a length of end. Matches reach back to window and no further.
func unlz4Block(dst, src []byte, window, end int) ([]byte, error) {
	size, last, ok := measureLZ4Block(src, end-len(dst))
	if !ok {
		return nil, errLZ4
	}
	if src[last]&15 != 0 { // The library refuses an unused match length, which stored blocks may have.
		src = bytes.Clone(src)
		src[last] &^= 15
	}
	at := len(dst)
	dst = slices.Grow(dst, size)[:at+size]
	if n, err := lz4.UncompressBlockWithDict(src, dst[at:], dst[window:at]); err != nil || n != size {
		return nil, errLZ4
	}
	return dst, nil
}

// measureLZ4Block returns the decompressed size of a block and the index of its last token. It
// returns false if the size exceeds most, or if the block does not end with literals.
func measureLZ4Block(block []byte, most int) (size, last int, ok bool) {
	for src := block; len(src) > 0; {
		token := src[0]
		literals, rest, ok := lz4Length(src[1:], int(token>>4))
		if size += literals; !ok || size > most {
			break
		}
		if literals == len(rest) {
			return size, len(block) - len(src), true
		}
		if literals+2 > len(rest) { // The offset of the match takes two bytes.
			break
		}
		var match int
		if match, src, ok = lz4Length(rest[literals+2:], int(token&15)); !ok {
			break
		}
		size += match + 4
	}
	return 0, 0, false
}

// lz4Length adds the bytes that follow a nibble of 15, to at most [MaxRaw].
func lz4Length(src []byte, n int) (int, []byte, bool) {
	if n < 15 {
		return n, src, true
	}
	for i, b := range src {
		if n += int(b); n > MaxRaw {
			return 0, nil, false
		}
		if b < 255 {
			return n, src[i+1:], true
		}
	}
	return 0, nil, false
}
