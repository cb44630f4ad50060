package link

// HTTP headers and a path that let a client find the brokers of a cluster and reach one
// through another. They apply to every request, not only to links.
const (
	// ClusterHeader identifies a cluster. In a response it is the cluster of the broker that
	// answers. A request that has it is refused by a broker of any other cluster.
	ClusterHeader = "Varve-Cluster"
	// BrokerHeader in a response is the id of the broker that the request reached.
	BrokerHeader = "Varve-Broker"
	// RelayHeader in a request names the broker that is to answer it. Any other broker of the
	// cluster passes the request on to that one, unchanged.
	RelayHeader = "Varve-Relay"
	// BrokersHeader in a response lists registered brokers, as a URL query of the form
	// "b1=host%3Aport&b2=host%3Aport". It is sent when the request's [VersionHeader] is
	// present and out of date.
	BrokersHeader = "Varve-Brokers"
	// VersionHeader is the version of a list of brokers: in a request the one that the client
	// has, or any other text; in a response that of [BrokersHeader].
	VersionHeader = "Varve-Brokers-Version"
	// UndeliveredHeader marks a response to a request that was not carried out, because of
	// [ClusterHeader] or because the broker of [RelayHeader] was not reached. The body is the
	// reason, as text.
	UndeliveredHeader = "Varve-Undelivered"
	// HTTP1Header in a response says that a request with [VersionHeader] arrived over HTTP/1. A client
	// that sent it over HTTP/2 is behind a proxy, which may buffer sessions.
	HTTP1Header = "Varve-Http1"
	// CauseHeader names the cause of an error whose response is plain text, as an error's detail would.
	CauseHeader = "Varve-Cause"
	// LineageHeader is for brokers of release 0.5.0. Without it, they refuse a read session for
	// batches with heartbeats if it names an earlier lineage, even below the cut.
	LineageHeader = "Varve-Follows-Lineage"

	// BrokersPath answers a GET with these headers and no body. If the request's
	// [VersionHeader] is current, it first waits up to 10 s for the list to change.
	BrokersPath = "/brokers"
)
