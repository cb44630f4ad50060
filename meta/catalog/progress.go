package catalog

import (
	"encoding/base64"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// dirProgress exists only in exports of format level 3.
const dirProgress = "progress/"

// ProgressPlace sorts after the [Place] of every stream. The parts of a snapshot with [Progress] have it.
const ProgressPlace = "~progress"

// Progress has the positions and queues of a shard from before a snapshot captured any record. They
// replace those in the shard's manifest.
type Progress struct {
	Shard meta.ShardID
	State []byte // opaque
}

func decodeProgress(kv kvstore.KeyValue) (p Progress, err error) {
	if p.Shard, err = parseShardKey(kv.Key[len(dirProgress):]); err == nil {
		p.State, err = base64.StdEncoding.AppendDecode(nil, kv.Value)
	}
	if err != nil {
		return p, corrupt(kv, err)
	}
	return p, nil
}
