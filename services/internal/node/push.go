package node

import (
	"golang.org/x/sys/unix"

	"github.com/varve-io/varve/services/internal/base/limit/memory"
	"github.com/varve-io/varve/services/internal/feature/push"
)

// pushOptions fits pushes, with their reserve, into their row of the memory and an eighth of the open files.
func pushOptions(o *Options) (push.Options, error) {
	withReserve := uint64(o.Config.MemoryTable().Rows[memory.Pushes].Max) / push.PlaceBytes
	places := min(push.MaxPlaces, withReserve/2)
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		places = min(places, uint64(files.Cur)/16)
	}
	allow, err := push.ParseAllowlist(o.Config.PushAllow)
	return push.Options{Allow: allow, Places: int(max(places, 4)), Dial: o.DialContext, Lookup: o.LookupNetIP}, err
}
