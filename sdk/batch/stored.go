package batch

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta/crc"
)

// Stored is a batch as a segment in the bucket has it.
type Stored struct {
	Info
	AppendTime int64 // when the shard's leader took it, us since 1970
	Data       []byte
}

// storedHeader stands before each batch. All its numbers are little-endian:
//
//	0      2      3    4       6        8         12     16        24      32    40       48          56
//	+------+------+----+-------+--------+---------+------+---------+-------+-----+--------+-----------+---------
//	| "vE" |format|kind| level |reserved| length  | CRC  | lineage | epoch | LSN | offset | append    | batch
//	|      | = 1  | = 1| <= 1  |  = 0   |of batch |      |         |       |     |        | time (us) | ...
const storedHeader = 56

// Unpack returns the batches of a block of a segment, each checked as by [Check], and the
// CRC-32C of the whole block, which the caller compares: only that covers their headers.
// The batches alias the block. Errors are [ErrInvalid].
func Unpack(block []byte) (list []Stored, sum uint32, err error) {
	le := binary.LittleEndian
	for len(block) > 0 {
		if len(block) < storedHeader {
			return nil, 0, invalidf(nil, "block ends in %d bytes: the header of a stored batch has %d", len(block), storedHeader)
		}
		if string(block[:4]) != "vE\x01\x01" || le.Uint16(block[4:]) > 1 || le.Uint16(block[6:]) != 0 {
			return nil, 0, invalidf(nil, "block has an entry that begins with %x: this build does not know it", block[:8])
		}
		n := le.Uint32(block[8:])
		if n > MaxLargeBatch || int(n) > len(block)-storedHeader {
			return nil, 0, invalidf(nil, "stored batch claims %d bytes, %d are left of its block", n, len(block)-storedHeader)
		}
		end := storedHeader + int(n)
		data := block[storedHeader:end:end]
		info, err := Check(data)
		if err != nil {
			return nil, 0, err
		}
		// Check found the batch's own sum to be right: its bytes are gone through once.
		sum = crc.Join(crc.Update(sum, block[:storedHeader+summedFrom]), info.CRC, int(n)-summedFrom)
		list = append(list, Stored{info, int64(le.Uint64(block[48:])), data})
		block = block[end:]
	}
	return list, sum, nil
}
