package convert

import (
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
)

// maxDecompressed bounds the records of one batch with zstd, where a few kilobytes can hold gigabytes.
const maxDecompressed = 256 << 20

// decompressor is franz-go's, except that it has one bounded decoder for zstd.
type decompressor struct {
	others kgo.Decompressor
	zstd   func() (*zstd.Decoder, error)
}

func newDecompressor() decompressor {
	return decompressor{others: kgo.DefaultDecompressor(), zstd: sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxDecompressed), zstd.WithDecoderLowmem(true))
	})}
}

// Decompress implements [kgo.Decompressor].
func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec != kgo.CodecZstd {
		return d.others.Decompress(src, codec)
	}
	decoder, err := d.zstd()
	if err != nil {
		return nil, err
	}
	return decoder.DecodeAll(src, nil)
}
