package model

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
