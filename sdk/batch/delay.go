package batch

// The headers with which a record tells queues when to deliver it. Other readers see it at once. If a
// record has both, the later time counts.
const (
	// DelayHeader holds a duration such as "10m", which counts from the record's append time.
	DelayHeader = "varve-delay"
	// DeliverAtHeader holds a time in RFC 3339, or in milliseconds since 1970.
	DeliverAtHeader = "varve-deliver-at"
)
