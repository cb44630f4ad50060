package lint

import (
	"slices"
	"strings"
)

const module = "github.com/varve-io/varve"

// A room is one folder and everything under it that is not a room of its own.
type room struct {
	path  string   // relative to the module; "" never
	may   []string // rooms that its code may import; "x/..." also means what lies under x
	tests []string // further rooms that its tests may import
}

// rooms is the tree, lowest first. A room may always import what lies under it
// in the same room and, in tests, its own packages.
var rooms = []room{
	{path: "meta"},
	{path: "meta/crc"},
	{path: "tiering/internal/stall"},
	{path: "services/internal/base/unit"},
	{path: "services/internal/base/limit/fill"},
	{path: "services/internal/base/limit/memory"},
	{path: "services/internal/base/job"},
	{path: "services/internal/test/memnet"},
	{path: "services/internal/cli/profile"},
	{path: "services/internal/cli/doctor", may: []string{"services/internal/security/access", "services/internal/security/certs", "services/internal/security/clientcert", "meta", "sdk", "sdk/link", "sdk/proto/...", "tiering", "tiering/bucket/...", "wal/vfs", "services/internal/base/run"}, tests: []string{"services/internal/security/certs/certstest"}},
	{path: "meta/entry", may: []string{"meta"}},
	{path: "wal/vfs", may: []string{"meta"}},
	{path: "wal/frame", may: []string{"meta", "meta/entry"}},
	{path: "tiering/bucket", may: []string{"tiering/internal/stall", "meta"}, tests: []string{"infra/store/minio", "infra/store", "infra/store/versity"}},
	{path: "sdk/proto"},
	{path: "sdk/batch"},
	{path: "sdk/link"},
	{path: "sdk/textfile"},

	{path: "wal", may: []string{"meta", "meta/entry", "wal/frame", "wal/vfs/..."}, tests: []string{"sdk/batch"}},
	{path: "meta/internal/readscope"},
	{path: "meta/internal/rowpage", may: []string{"meta", "meta/crc"}},
	{path: "meta/kvstore", may: []string{"meta"}},
	{path: "meta/catalog/paged", may: []string{"meta", "meta/kvstore/...", "meta/internal/..."}, tests: []string{"meta/memkv"}},
	{path: "meta/catalog", may: []string{"meta/catalog/paged", "meta/kvstore/...", "meta", "meta/entry", "meta/internal/..."}, tests: []string{"meta/memkv", "meta/etcdkv"}},
	{path: "tiering/segment", may: []string{"meta", "meta/entry", "sdk/batch"}},
	{path: "tiering/pack", may: []string{"meta", "meta/entry", "tiering/segment"}, tests: []string{"sdk/batch"}},
	{path: "sdk", may: []string{"sdk/proto/...", "sdk/batch", "sdk/link"}, tests: []string{"infra/testkit/server"}},
	{path: "sdk/example", tests: []string{"sdk/..."}},

	{path: "meta/etcdkv", may: []string{"meta", "meta/kvstore/...", "meta/catalog", "meta/internal/readscope"}, tests: []string{"infra/testkit/disk"}},
	{path: "meta/memkv", may: []string{"meta", "meta/kvstore/..."}},
	{path: "tiering/diskcache"},
	{path: "tiering/internal/download", may: []string{"tiering/internal/stall", "meta", "sdk/batch", "tiering/bucket", "tiering/diskcache"}},
	{path: "tiering/packindex", may: []string{"tiering/internal/download", "tiering/internal/stall", "meta", "tiering/bucket", "tiering/pack"}},
	{path: "tiering", may: []string{"tiering/packindex", "tiering/internal/download", "tiering/internal/stall", "tiering/diskcache", "meta", "meta/entry", "sdk/batch", "tiering/bucket", "tiering/pack/...", "tiering/segment"}, tests: []string{"tiering/bucket/...", "infra/store/minio"}},
	{path: "tiering/witness", may: []string{"tiering/bucket", "tiering/bucket/s3"}, tests: []string{"tiering/bucket/...", "infra/store/minio"}},
	{path: "services/internal/security/certs", may: []string{"meta", "sdk/link"}, tests: []string{"services/internal/security/certs/certstest"}},
	{path: "services/internal/security/certs/certstest"},
	{path: "services/internal/cluster/peerpb", may: []string{"sdk/proto/..."}},
	{path: "services/internal/cluster/peer", may: []string{"services/internal/base/parse", "services/internal/security/certs", "meta", "meta/entry", "sdk/batch", "sdk/link", "sdk/proto/...", "services/internal/cluster/peerpb", "services/internal/base/run"}},
	{path: "services/internal/base/run", may: []string{"meta"}},

	{path: "services/internal/replica/participant", may: []string{"meta", "meta/entry", "sdk/batch"}},
	{path: "services/internal/replica", may: []string{"services/internal/replica/participant", "meta", "meta/entry", "sdk/batch"}},

	{path: "services/internal/base/ttlcache"},
	{path: "services/internal/cli/shell"},
	{path: "services/internal/base/limit/share"},
	{path: "services/internal/security/browser", may: []string{"sdk/link"}},
	{path: "services/internal/protocol/console"},
	{path: "services/internal/base/spool"},
	{path: "services/internal/storage/rebuild", may: []string{"meta", "meta/catalog", "meta/entry", "tiering", "services/internal/replica"}},
	{path: "services/internal/base/limit/quota", may: []string{"meta", "meta/catalog", "services/internal/base/unit"}, tests: belowBroker},
	{path: "services/internal/base/limit/budget", may: []string{"meta"}},
	{path: "services/internal/base/parse", may: []string{"sdk/batch"}, tests: []string{"sdk/proto/...", "services/internal/cluster/peerpb"}},
	{path: "services/internal/base/recompress", may: []string{"sdk/batch"}},
	{path: "services/internal/base/topicconfig", may: []string{"meta", "meta/catalog", "sdk/batch"}},
	{path: "services/internal/cluster/streamcache", may: []string{"meta", "meta/catalog", "services/internal/base/ttlcache"}, tests: fakes},
	{path: "services/internal/cluster/fitness", may: []string{"meta", "meta/catalog", "wal/vfs", "services/internal/base/run"}},
	{path: "services/internal/cluster/membership", may: []string{"meta", "meta/catalog", "services/internal/base/run"}, tests: belowBroker},
	{path: "services/internal/storage/expiry", may: []string{"meta", "meta/catalog", "services/internal/base/ttlcache"}, tests: belowBroker},
	{path: "services/internal/cluster/load", may: []string{"meta"}},
	{path: "services/internal/cluster/clock", may: []string{"meta", "meta/catalog", "services/internal/base/run", "services/internal/cluster/streamcache"}},
	{path: "services/internal/recovery/snapshot", may: []string{"meta/entry", "services/internal/replica/participant", "tiering/pack", "tiering/pack/plan", "services/internal/replica", "meta", "meta/catalog", "tiering", "tiering/bucket", "services/internal/base/run"}, tests: belowBroker},
	{path: "services/internal/storage/reader", may: []string{"services/internal/storage/compaction", "services/internal/replica/participant", "meta", "meta/entry", "meta/catalog", "wal", "sdk/batch", "tiering", "tiering/bucket", "services/internal/base/ttlcache"}, tests: belowBroker},

	{path: "services/internal/storage/tombstone", may: []string{"meta", "meta/catalog", "tiering", "tiering/bucket"}, tests: belowBroker},
	{path: "services/internal/storage/ingest", may: []string{"meta", "meta/catalog", "meta/entry", "sdk/batch", "tiering", "services/internal/replica"}, tests: belowBroker},
	{path: "services/internal/storage/gc", may: []string{"services/internal/storage/tombstone", "meta", "meta/catalog", "tiering", "tiering/bucket"}, tests: belowBroker},
	{path: "services/internal/storage/repack", may: []string{"services/internal/storage/tombstone", "meta", "meta/catalog", "services/internal/storage/gc", "tiering", "tiering/bucket", "tiering/pack/..."}, tests: belowBroker},
	{path: "services/internal/recovery/owner", may: []string{"meta", "meta/catalog", "tiering", "tiering/bucket", "tiering/pack"}, tests: fakes},
	{path: "services/internal/recovery/journal", may: []string{"meta", "meta/catalog", "tiering", "tiering/bucket", "services/internal/base/run"}, tests: belowBroker},
	{path: "services/internal/recovery/outdated", may: []string{"meta", "meta/catalog", "tiering", "tiering/bucket", "tiering/pack", "services/internal/recovery/journal", "services/internal/recovery/planner", "services/internal/base/run"}},
	{path: "services/internal/recovery/planner", may: slices.Concat(lower, []string{"services/internal/recovery/owner", "services/internal/storage/tombstone", "services/internal/feature/group", "services/internal/recovery/journal", "services/internal/storage/rebuild", "services/internal/feature/transaction"}), tests: []string{"tiering/bucket/mem"}},
	{path: "services/internal/recovery/scrub", may: slices.Concat(lower, recovering, []string{"services/internal/storage/tombstone", "services/internal/storage/repack"})},
	{path: "services/internal/recovery/backup", may: slices.Concat(lower, recovering, []string{"sdk"}), tests: fakes},
	{path: "services/internal/storage/compaction", may: []string{"services/internal/base/recompress", "services/internal/replica/participant", "meta", "meta/entry", "sdk/batch", "tiering"}, tests: belowBroker},
	{path: "services/internal/storage/archive", may: slices.Concat(lower, []string{"services/internal/base/recompress", "services/internal/base/limit/share", "services/internal/cluster/clock", "services/internal/storage/compaction", "services/internal/storage/gc", "services/internal/storage/rebuild"}), tests: belowBroker},
	{path: "services/internal/base/limit/credit", may: []string{"meta", "meta/catalog", "sdk/batch"}},
	{path: "services/internal/storage/upkeep", may: []string{"meta", "meta/catalog", "wal", "tiering", "services/internal/base/run"}},
	{path: "services/internal/storage/repair", may: []string{"meta", "meta/catalog", "wal", "tiering", "services/internal/storage/archive", "services/internal/replica", "services/internal/base/run"}},
	{path: "services/internal/feature/queue", may: []string{"services/internal/base/limit/budget", "services/internal/base/limit/share", "meta", "meta/entry", "sdk/batch", "services/internal/replica", "services/internal/base/ttlcache"}, tests: belowBroker},
	{path: "services/internal/feature/push", may: []string{"meta", "sdk/batch", "services/internal/feature/queue", "services/internal/base/ttlcache"}},
	{path: "services/internal/feature/feed", may: []string{"meta", "meta/catalog", "meta/entry", "sdk/batch", "services/internal/feature/queue", "services/internal/replica", "services/internal/base/run", "services/internal/storage/reader"}, tests: belowBroker},
	{path: "services/internal/broker", may: slices.Concat(lower, recovering, []string{"services/internal/recovery/outdated", "services/internal/feature/feed", "services/internal/storage/tombstone", "services/internal/feature/transaction", "services/internal/recovery/scrub", "services/internal/storage/expiry", "services/internal/feature/queue", "services/internal/storage/archive", "services/internal/storage/repack", "services/internal/base/limit/credit", "services/internal/storage/gc", "services/internal/storage/repair", "services/internal/base/ttlcache", "services/internal/storage/upkeep"}), tests: slices.Concat(fakes, []string{"services/internal/node/restore", "services/internal/cluster/control"})},
	{path: "services/internal/cluster/control", may: lower, tests: fakes},

	{path: "services/internal/base/problem"},
	{path: "services/internal/api/health", may: []string{"services/internal/cluster/fitness", "services/internal/feature/feed", "services/internal/recovery/planner", "meta", "meta/catalog", "services/internal/storage/archive", "services/internal/broker", "services/internal/replica"}, tests: belowBroker},

	{path: "services/internal/feature/group", may: []string{"services/internal/base/limit/share", "meta", "meta/entry"}, tests: belowBroker},
	{path: "services/internal/feature/table", may: []string{"services/internal/base/limit/budget", "services/internal/replica/participant", "services/internal/base/limit/share", "meta", "meta/catalog", "sdk/batch", "services/internal/storage/reader"}, tests: belowBroker},
	{path: "services/internal/feature/transaction", may: []string{"meta", "meta/entry", "services/internal/feature/group", "services/internal/replica/participant", "services/internal/base/limit/share"}, tests: belowBroker},
	{path: "services/internal/security/oidc", may: []string{"meta"}, tests: []string{"services/internal/security/oidc/oidctest"}},
	{path: "services/internal/security/oidc/oidctest"},
	{path: "services/internal/security/clientcert", may: []string{"services/internal/security/certs", "services/internal/security/oidc"}, tests: []string{"services/internal/security/certs/certstest"}},
	{path: "services/internal/security/access", may: []string{"services/internal/base/groupid", "services/internal/security/clientcert", "services/internal/security/oidc", "meta", "meta/catalog"}, tests: fakes},
	{path: "services/internal/api", may: inAPI, tests: belowBroker},
	// The operations. Each may use what package api may, and the packages before it.
	{path: "services/internal/api/internallog", may: inAPI},
	{path: "services/internal/api/transactionapi", may: withAPI("internallog")},
	{path: "services/internal/api/queueapi", may: withAPI()},
	{path: "services/internal/api/feedapi", may: withAPI()},
	{path: "services/internal/api/migrateapi", may: append(withAPI(), "services/internal/storage/ingest", "services/internal/base/topicconfig")},
	{path: "services/internal/api/tableapi", may: withAPI()},
	{path: "services/internal/api/recordapi", may: withAPI("transactionapi", "feedapi")},
	{path: "services/internal/api/streamapi", may: withAPI("queueapi", "feedapi")},
	{path: "services/internal/api/groupapi", may: withAPI("internallog", "transactionapi", "queueapi")},
	{path: "services/internal/api/adminapi", may: withAPI("transactionapi", "queueapi", "tableapi", "streamapi", "groupapi")},
	{path: "services/internal/api/facade", may: withAPI("..."), tests: belowBroker},
	{path: "services/internal/protocol/connect", may: []string{"services/internal/cluster/load", "services/internal/base/limit/budget", "services/internal/base/parse", "services/internal/base/limit/quota", "meta", "sdk/batch", "sdk/link", "sdk/proto/...", "services/internal/cluster/peerpb", "services/internal/security/access", "services/internal/api/...", "services/internal/cluster/peer"}, tests: slices.Concat(lower, fakes, []string{"sdk", "services/internal/broker"})},
	{path: "services/internal/protocol/kafka", may: []string{"services/internal/base/groupid", "services/internal/base/topicconfig", "services/internal/base/ttlcache", "meta", "meta/catalog", "sdk/batch", "sdk/link", "services/internal/security/access", "services/internal/api/...", "services/internal/base/limit/budget"}, tests: slices.Concat(lower, fakes, []string{"sdk", "sdk/proto/varve/v1", "services/internal/broker", "services/internal/security/certs", "services/internal/feature/group", "services/internal/node/restore", "services/internal/base/limit/quota"})},
	{path: "services/internal/protocol/http", may: []string{"meta", "sdk/batch", "services/internal/security/access", "services/internal/api/...", "services/internal/base/limit/budget"}, tests: belowBroker},
	{path: "services/internal/protocol/console", may: []string{"meta", "sdk/proto/...", "services/internal/base/run"}},
	{path: "services/internal/base/record", may: []string{"sdk", "sdk/batch", "sdk/proto/..."}},

	{path: "services/internal/base/groupid", may: []string{"meta"}},
	{path: "services/internal/cli/migrate/acl", may: []string{"meta", "services/internal/base/groupid"}, tests: []string{"services/internal/security/access"}},
	{path: "services/internal/cli/migrate/clientconfig", may: []string{"services/internal/cli/shell"}, tests: []string{"infra/testkit/apt"}},
	{path: "services/internal/cli/migrate/source"},
	{path: "services/internal/cli/migrate/convert", may: []string{"meta/crc", "sdk/batch", "services/internal/base/recompress", "services/internal/cli/migrate/source"}, tests: []string{"services/internal/test/kafkasim"}},
	{path: "services/internal/cli/migrate", may: []string{"meta", "sdk/...", "services/internal/base/...", "services/internal/cli/migrate/..."}},
	{path: "services/internal/test/kafkasim", may: []string{"meta/crc", "sdk/batch", "services/internal/cli/migrate/source"}},

	{path: "services/internal/node/backend", may: []string{"services/internal/recovery/journal", "services/internal/recovery/outdated", "services/internal/cluster/fitness", "services/internal/recovery/owner", "services/internal/cluster/peer", "services/internal/security/certs", "meta", "meta/catalog", "meta/etcdkv", "tiering", "tiering/bucket/...", "tiering/pack", "wal", "wal/vfs", "services/internal/base/run"}, tests: fakes},
	{path: "services/internal/node/restore", may: slices.Concat(lower, recovering, []string{"sdk", "services/internal/recovery/owner", "services/internal/node/backend", "services/internal/broker", "services/internal/feature/feed", "services/internal/base/record"}), tests: slices.Concat(fakes, []string{"services/internal/storage/archive"})},
	{path: "services/internal/node", may: slices.Concat(lower, []string{"services/internal/recovery/snapshot", "services/internal/storage/repair", "services/internal/recovery/owner", "services/internal/recovery/outdated", "services/internal/feature/push", "services/internal/feature/feed", "services/internal/base/limit/quota", "services/internal/security/oidc", "services/internal/security/browser", "services/internal/security/certs", "services/internal/security/clientcert", "services/internal/protocol/console", "meta/etcdkv", "sdk/proto/...", "services/internal/security/access", "services/internal/api/...", "services/internal/node/backend", "services/internal/broker", "services/internal/cluster/control", "services/internal/protocol/connect", "services/internal/api/health", "services/internal/protocol/kafka", "services/internal/protocol/http", "services/internal/cluster/membership"}), tests: slices.Concat(fakes, []string{"sdk", "services/internal/cluster/peerpb"})},
	{path: "services/internal/cli", may: []string{"..."}},
	{path: "services/internal/test/nodetest", may: []string{"..."}},
	{path: "services/internal/test/brokertest", may: []string{"..."}},
	{path: "services/internal/test", tests: []string{"..."}},
	{path: "services/varve", may: []string{"..."}},
	{path: "services/bench", tests: []string{"..."}},

	{path: "loadtest", may: []string{"sdk/...", "loadtest/runner/local"}},
	{path: "loadtest/cluster", may: []string{"sdk/...", "infra/testkit/disk", "infra/testkit/loopback", "infra/testkit/server", "loadtest/check"}},
	{path: "loadtest/chaos", may: []string{"sdk/...", "infra/testkit/disk", "infra/testkit/front", "infra/store/...", "loadtest/check", "loadtest/cluster", "loadtest/cluster/fault", "loadtest/check/..."}, tests: []string{"infra/testkit/conda"}},
	{path: "loadtest/check/bank", may: []string{"sdk", "loadtest/cluster"}},
	{path: "loadtest/check/kafkacheck", may: []string{"loadtest/check"}},
	{path: "loadtest/cluster/fault", may: []string{"infra/testkit/disk", "infra/testkit/front", "infra/store", "loadtest/cluster"}},
	{path: "loadtest/runner/local", may: []string{"infra/testkit/disk", "infra/testkit/front", "infra/store/minio", "infra/testkit/server", "loadtest/cluster", "loadtest/runner/driver/...", "loadtest/cluster/fault", "loadtest/runner/workload"}, tests: []string{"loadtest/runner"}},
	{path: "loadtest/upgrade", may: []string{"sdk/...", "infra/ci/manual", "infra/testkit/gotest", "infra/testkit/loopback", "infra/testkit/server", "loadtest/check", "loadtest/cluster"}},
	{path: "loadtest/system/secure", tests: []string{"sdk/...", "infra/testkit/gotest", "infra/store/minio", "infra/testkit/server", "loadtest/cluster", "loadtest/runner/driver", "loadtest/runner/verify"}},
	{path: "loadtest/chaos/memory", may: []string{"sdk/...", "infra/testkit/loopback", "infra/testkit/server", "loadtest/cluster"}},
	{path: "loadtest/tour", may: []string{"infra/testkit/server", "loadtest/cluster"}},
	{path: "loadtest/system/web", tests: []string{"sdk/...", "infra/ci/manual", "infra/deploy", "infra/testkit/apt", "infra/bench/pairs", "infra/testkit/front", "infra/testkit/loopback", "infra/store/minio", "infra/testkit/server"}},
	{path: "loadtest/system/fsynctrace", may: []string{"sdk", "infra/testkit/apt", "infra/testkit/loopback", "loadtest/cluster"}},
	{path: "loadtest/peers", may: []string{"infra/testkit/apt", "infra/testkit/loopback", "infra/testkit/server", "infra/store", "loadtest/runner/driver"}, tests: []string{"loadtest/..."}},
	{path: "loadtest/peers/internal/apache", may: []string{"infra/testkit/apt", "infra/testkit/server", "loadtest/runner/driver", "loadtest/peers", "loadtest/peers/internal/cache", "loadtest/peers/internal/franz"}},
	{path: "loadtest/peers/internal/cache", may: []string{"infra/testkit/apt"}},
	{path: "loadtest/peers/internal/durable"},
	{path: "loadtest/peers/internal/electric", may: []string{"infra/testkit/server", "loadtest/runner/driver", "loadtest/peers", "loadtest/peers/internal/cache", "loadtest/peers/internal/durable"}},
	{path: "loadtest/peers/internal/ursula", may: []string{"infra/store/minio", "infra/testkit/server", "loadtest/runner/driver", "loadtest/peers", "loadtest/peers/internal/cache", "loadtest/peers/internal/durable"}},
	{path: "loadtest/peers/internal/franz", may: []string{"loadtest/runner/driver", "loadtest/peers"}},
	{path: "loadtest/peers/internal/ordinary", may: []string{"loadtest/runner/driver", "loadtest/peers/internal/franz"}},
	{path: "loadtest/peers/kafka", tests: []string{"sdk", "infra/bench/pairs", "infra/testkit/apt", "infra/testkit/server", "loadtest/peers/internal/..."}},
	{path: "loadtest/peers/kafkaload", may: []string{"loadtest/peers/internal/...", "loadtest/check", "loadtest/check/kafkacheck"}},
	{path: "loadtest/peers/race", may: []string{"infra/testkit/server", "loadtest/...", "wal/vfs"}, tests: []string{"sdk/...", "infra/bench/pairs", "infra/testkit/gotest"}},
	{path: "infra", may: []string{"infra/testkit/apt", "infra/testkit/conda", "infra/store/minio", "infra/store/versity", "infra/store", "infra/testkit/gotest", "infra/store/seaweedfs", "infra/testkit/server"}},
	{path: "infra/bench", may: []string{"infra/bench/pairs", "infra/testkit/gotest"}},
	{path: "infra/bench/pairs"},
	{path: "infra/store", may: []string{"infra/testkit/loopback"}, tests: []string{"infra/store/minio", "infra/store/versity"}},
	{path: "infra/ci/manual", may: []string{"infra/testkit/loopback", "loadtest/cluster"}},
	{path: "infra/stack", may: []string{"infra/store/minio", "infra/testkit/server", "loadtest/cluster"}},
	{path: "infra/testkit/front", may: []string{"infra/testkit/loopback"}},
	{path: "infra/store/minio", may: []string{"infra/testkit/conda", "infra/store"}},
	{path: "infra/store/seaweedfs", tests: []string{"infra/testkit/server", "infra/store", "tiering/bucket/..."}},
	{path: "infra/store/versity", may: []string{"infra/store"}},
	{path: "infra/testkit/disk", may: []string{"wal/vfs/..."}},
	{path: "infra/testkit/bareetcd", may: []string{"meta/etcdkv"}},
	{path: "infra/testkit/apt"},
	{path: "infra/testkit/conda"},
	{path: "infra/deploy/monitoring", tests: []string{"infra/testkit/apt", "infra/testkit/server"}},
	{path: "infra/deploy", may: []string{"infra/store/minio", "infra/testkit/server", "infra/store"}, tests: []string{"infra/testkit/apt", "infra/testkit/conda", "meta/etcdkv"}},
	{path: "infra/testkit/gotest"},
	{path: "infra/testkit/server"},
	{path: "infra/testkit/loopback"},
	{path: "infra/testkit/leak"},
	{path: "infra/testkit/middlebox"},
	{path: "infra/testkit/golden"},
}

// sums is what everything that keeps or moves bytes needs.
const sums = "meta/crc"

// textFiles is what everything that reads a user's file needs.
const textFiles = "sdk/textfile"

// serviceTools are the packages without dependencies that all of services may import.
var serviceTools = []string{"services/internal/base/problem", "services/internal/base/limit/fill", "services/internal/base/limit/memory", "services/internal/base/unit", "services/internal/base/job", "services/internal/base/spool"}

// tools are what the tests of every room may use.
var tools = []string{"meta/catalog/catalogtest", "infra/testkit/middlebox", "infra/testkit/loopback", "infra/testkit/leak", "infra/testkit/golden", "loadtest/cluster"}

// catalogTypes declare types and errors of the catalog's API. A package that may import the catalog may import them too.
var catalogTypes = []string{"meta/kvstore", "meta/catalog/paged"}

// fakes are the stand-ins and real servers that tests of the upper rooms use.
var fakes = []string{"wal/vfs/...", "meta/memkv", "meta/etcdkv", "tiering/bucket/...", "infra/store/minio", "services/internal/node", "services/internal/test/nodetest", "services/internal/test/brokertest"}

// belowBroker is what tests may import that run a component without a broker.
var belowBroker = slices.Concat(lower, []string{"meta/memkv", "tiering/bucket/..."})

// recovering are the packages that say what a bucket would restore.
var recovering = []string{"services/internal/recovery/journal", "services/internal/recovery/planner"}

// lower is what broker and control may import: every room under them but the
// adapters, which main wires in.
var lower = []string{
	"services/internal/cluster/load",
	"meta", "meta/entry", "meta/catalog", "wal", "wal/vfs", "sdk/batch", "tiering", "tiering/bucket", "tiering/pack/...", "tiering/segment",
	"services/internal/replica/participant", "services/internal/replica", "services/internal/cluster/peer", "services/internal/base/run",
	"services/internal/cluster/fitness", "services/internal/cluster/streamcache", "services/internal/cluster/membership", "services/internal/cluster/clock", "services/internal/recovery/snapshot", "services/internal/storage/reader",
}

// inAPI is what package api and the operations below it may import.
var inAPI = []string{
	"meta", "meta/catalog", "meta/entry", "sdk/batch", "tiering", "tiering/bucket", "services/internal/base/recompress", "services/internal/base/ttlcache",
	"services/internal/broker", "services/internal/cluster/clock", "services/internal/cluster/fitness", "services/internal/api/health",
	"services/internal/cluster/load", "services/internal/cluster/control", "services/internal/feature/feed", "services/internal/feature/group",
	"services/internal/base/limit/budget", "services/internal/base/limit/quota", "services/internal/base/limit/share", "services/internal/feature/push",
	"services/internal/feature/queue", "services/internal/recovery/journal", "services/internal/recovery/planner", "services/internal/recovery/snapshot",
	"services/internal/replica", "services/internal/security/access", "services/internal/storage/archive", "services/internal/storage/reader",
	"services/internal/feature/table", "services/internal/feature/transaction", "services/internal/replica/participant",
}

// withAPI is inAPI with package api and some packages below it.
func withAPI(below ...string) []string {
	may := append(slices.Clone(inAPI), "services/internal/api")
	for _, name := range below {
		may = append(may, "services/internal/api/"+name)
	}
	return may
}

// only names libraries that some rooms alone may import; their tests as well, but for
// the libraries in tested.
var only = []struct {
	library string
	rooms   []string
	why     string
}{
	{"go.etcd.io/", []string{"meta/etcdkv"}, "etcd stays behind the catalog's port"},
	{"github.com/aws/", []string{"tiering/bucket/s3"}, "S3 stays behind the bucket port"},
	{"github.com/minio/minio/", nil, "the server is a separate process, never a library"},
	{"github.com/minio/minio-go/", []string{"infra", "loadtest", "tiering", "services/bench"}, "an independent client, for the stack and for checks"},
	{"github.com/anishathalye/porcupine/", []string{"loadtest"}, "linearizability is judged from outside"},
	{"github.com/twmb/franz-go/pkg/kgo/", []string{"loadtest/peers", "loadtest/system/web", "services/internal/cli/migrate", "services/internal/test/kafkasim"}, "the server needs only the messages, and only a move from Kafka needs the client"},
	{"github.com/hanwen/go-fuse/", []string{"infra/testkit/disk"}, "no running service needs it"},
	{"github.com/spf13/", []string{"services/internal/cli", "services/internal/node", "services/internal/test/nodetest", "services/internal/base/run", "services/varve", "loadtest", "infra"}, "flags belong to programs"},
}

// tested are the libraries of only that the tests of every room may import.
var tested = []string{"github.com/anishathalye/porcupine/"}

// banned are package names that say nothing.
var banned = []string{"common", "util", "utils", "types", "helper", "helpers", "manager", "misc", "shared"}

// roomOf is the room with the longest path that holds pkg (relative to the
// module), or nil.
func roomOf(pkg string) *room {
	var found *room
	for i := range rooms {
		r := &rooms[i]
		if within(pkg, r.path) && (found == nil || len(r.path) > len(found.path)) {
			found = r
		}
	}
	return found
}

// within reports whether pkg is folder or lies under it.
func within(pkg, folder string) bool {
	return pkg == folder || strings.HasPrefix(pkg, folder+"/")
}

// allowed reports whether package from may import package to, both relative to
// the module.
func allowed(from, to string, test bool) bool {
	r := roomOf(from)
	if r == nil || roomOf(to) == nil {
		return false
	}
	if to == sums && r.path != "meta" || slices.Contains(serviceTools, to) && within(from, "services") {
		return true
	}
	if to == textFiles && (within(from, "sdk") || within(from, "services") || within(from, "loadtest")) {
		return true
	}
	if slices.Contains(catalogTypes, to) && within(from, "services") {
		to = "meta/catalog"
	}
	if roomOf(to) == r {
		return sameRoom(r, from, to, test)
	}
	for _, pattern := range r.may {
		if matches(pattern, to) {
			return true
		}
	}
	if test {
		for _, pattern := range slices.Concat(r.tests, tools) {
			if matches(pattern, to) {
				return true
			}
		}
	}
	return false
}

// sameRoom: parents and children know each other as far as the compiler's rule
// against cycles lets them; siblings meet in tests only, except under loadtest,
// where they are parts of one runner.
func sameRoom(r *room, from, to string, test bool) bool {
	return test || within(from, to) || within(to, from) || r.path == "loadtest"
}

func matches(pattern, pkg string) bool {
	if pattern == "..." {
		return true
	}
	if folder, ok := strings.CutSuffix(pattern, "/..."); ok {
		return within(pkg, folder)
	}
	return pattern == pkg
}
