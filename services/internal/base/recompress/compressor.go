package recompress

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/varve-io/varve/sdk/batch"
)

// Target is a codec and a level in Kafka's numbering. Level 0 selects the codec's default.
type Target struct {
	Compression batch.Compression
	Level       int
}

// Compressor keeps its encoders between calls. The zero value is ready, and it is safe for concurrent use.
type Compressor struct {
	gzip [gzip.BestCompression + 1]sync.Pool // Of *gzip.Writer, by level.
	zstd [zstd.SpeedBestCompression + 1]zstdEncoder
}

type zstdEncoder struct {
	once    sync.Once
	encoder *zstd.Encoder
	err     error
}

// Recompress returns a valid batch with another compression, in new memory. The result may be larger than data.
func (c *Compressor) Recompress(codec *batch.Codec, data []byte, to Target) ([]byte, error) {
	const lengthAt, attributesAt = 8, 21
	info, err := batch.Parse(data)
	if err != nil {
		return nil, err
	}
	raw := data[batch.HeaderSize:]
	if info.Compression != batch.None {
		if raw, err = decompress(codec, data); err != nil {
			return nil, err
		}
	}
	out := make([]byte, batch.HeaderSize, batch.HeaderSize+len(raw)/4)
	copy(out, data)
	if out, err = c.compress(out, raw, to); err != nil {
		return nil, fmt.Errorf("compressing a batch with %s: %w", to.Compression, err)
	}
	binary.BigEndian.PutUint32(out[lengthAt:], uint32(len(out)-lengthAt-4))
	binary.BigEndian.PutUint16(out[attributesAt:], uint16(to.Compression))
	batch.SetProducer(out, info.Producer) // This also computes the checksum.
	return out, nil
}

// decompress returns the encoded records of a batch. A valid batch has only one such encoding.
func decompress(codec *batch.Codec, data []byte) ([]byte, error) {
	var b batch.Builder
	var addErr error
	err := codec.Views(data, func(r *batch.View) bool {
		addErr = b.AddView(r)
		return addErr == nil
	})
	if err := cmp.Or(err, addErr); err != nil {
		return nil, err
	}
	plain, err := codec.SealLarge(&b, batch.None, batch.NoProducer())
	if err != nil {
		return nil, err
	}
	return plain[batch.HeaderSize:], nil
}

// compress appends the compressed form of raw to out.
func (c *Compressor) compress(out, raw []byte, to Target) ([]byte, error) {
	switch to.Compression {
	case batch.None:
		return append(out, raw...), nil
	case batch.Gzip:
		return c.appendGzip(out, raw, to.Level)
	case batch.Snappy:
		return appendSnappy(out, raw), nil
	case batch.LZ4:
		return appendLZ4(out, raw, to.Level)
	case batch.Zstd:
		return c.appendZstd(out, raw, to.Level)
	}
	return nil, batch.ErrCompression
}

func (c *Compressor) appendGzip(out, raw []byte, level int) ([]byte, error) {
	const defaultLevel = 6 // That of zlib, which Kafka uses.
	if level < gzip.BestSpeed || level > gzip.BestCompression {
		level = defaultLevel
	}
	w, ok := c.gzip[level].Get().(*gzip.Writer)
	if !ok {
		var err error
		if w, err = gzip.NewWriterLevel(nil, level); err != nil {
			return nil, err
		}
	}
	defer c.gzip[level].Put(w)
	buffer := bytes.NewBuffer(out)
	w.Reset(buffer)
	if _, err := w.Write(raw); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return buffer.Bytes(), nil
}

// appendSnappy uses the framing of Kafka's Java code: a magic number, two version numbers, and blocks with their lengths.
func appendSnappy(out, raw []byte) []byte {
	const header, blockSize = "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01", 32 << 10
	out = append(out, header...)
	buffer := make([]byte, s2.MaxEncodedLen(min(len(raw), blockSize)))
	for len(raw) > 0 {
		n := min(len(raw), blockSize)
		block := s2.EncodeSnappyBetter(buffer, raw[:n])
		out = binary.BigEndian.AppendUint32(out, uint32(len(block)))
		out = append(out, block...)
		raw = raw[n:]
	}
	return out
}

// appendLZ4 writes a frame of independent blocks, because Kafka's Java code reads no other.
func appendLZ4(out, raw []byte, level int) ([]byte, error) {
	const defaultLevel = 9 // As in Kafka, it selects the fast compressor, and every other level the thorough one.
	effort := lz4.Fast
	if level > 0 && level != defaultLevel {
		thorough := [...]lz4.CompressionLevel{lz4.Level1, lz4.Level2, lz4.Level3, lz4.Level4, lz4.Level5, lz4.Level6, lz4.Level7, lz4.Level8, lz4.Level9}
		effort = thorough[min((level-1)/2, len(thorough)-1)]
	}
	buffer := bytes.NewBuffer(out)
	w := lz4.NewWriter(buffer)
	if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.CompressionLevelOption(effort)); err != nil {
		return nil, err
	}
	if _, err := w.Write(raw); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return buffer.Bytes(), nil
}

func (c *Compressor) appendZstd(out, raw []byte, level int) ([]byte, error) {
	const defaultLevel = 3
	speed := zstd.EncoderLevelFromZstd(cmp.Or(level, defaultLevel))
	z := &c.zstd[speed]
	z.once.Do(func() {
		options := []zstd.EOption{zstd.WithEncoderLevel(speed), zstd.WithEncoderCRC(false), zstd.WithWindowSize(1 << 20)}
		if speed == zstd.SpeedBestCompression { // Its tables take more than 30 MiB for each concurrent call.
			options = append(options, zstd.WithEncoderConcurrency(1))
		}
		z.encoder, z.err = zstd.NewWriter(nil, options...)
	})
	if z.err != nil {
		return nil, z.err
	}
	return z.encoder.EncodeAll(raw, out), nil
}
