package catalog

// The names of this program's features. A name is stored in catalogs and snapshots, so it
// never changes. A feature is described in infra/docs/upgrading.md.
const (
	// FeatureVersionedPeers makes brokers refuse peers that speak only the first, unversioned
	// peer protocol.
	FeatureVersionedPeers = "versioned-peers"
)

// KnownFeatures returns the features that this program implements, each with the format level
// that it needs, for [Options.Features]. The caller may change the map.
func KnownFeatures() map[string]uint16 {
	return map[string]uint16{
		FeatureVersionedPeers: 2,
	}
}
