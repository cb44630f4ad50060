package model

import "testing"

// switchCompression changes how a topic stores the batches of Kafka clients, which no reader may notice.
func (r *run) switchCompression() {
	s := r.pick(isTopic)
	if s == nil {
		return
	}
	codec := oneOf(r, "producer", "uncompressed", "gzip", "snappy", "lz4", "zstd")
	r.say("set the compression of %s to %s", s.name, codec)
	r.setTopicConfig(s, "compression.type", codec)
}

func TestCompressedBatchesAreArchivedBeforeTheirAcknowledgement(t *testing.T) {
	mustPass(t, directed(func(r *run) {
		r.ensureNamespace("default")
		s := r.createIn("default", false)
		r.setStream(s, settings{ackArchive: true})
		for _, codec := range []string{"gzip", "zstd"} {
			r.setTopicConfig(s, "compression.type", codec)
			for range 10 {
				r.apply(s, r.newWrite(0, viaKafka, 4))
			}
		}
	}))
}
