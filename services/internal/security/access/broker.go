package access

import "strings"

// ClaimsBroker reports whether the credential has the form of a broker's own. It may be invalid.
func (p Principal) ClaimsBroker() bool { return strings.HasPrefix(p.token, peerPrefix) }
