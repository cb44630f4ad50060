package fill

// Limit names one limit.
type Limit int

// The limits.
const (
	Disk Limit = iota
	Catalog
	Positions
	GroupState
	Producers
	TransactionState
	Groups
	TableIndex
	RequestIDs
	Tokens
	TokenFamily
	LogState
	GroupMemory
	QueueMemory
	TableMemory
	RequestIDMemory
	Quota
	// Limits is the number of limits.
	Limits
)

// String returns the limit's label in the metrics.
func (l Limit) String() string { return descriptions[l].label }

const (
	deleteGroups = "see `varve group list`, and remove unused groups with `varve group delete`"
	moreMemory   = "raise --memory-limit, or add brokers"
)

// A problem reads "KIND OBJECT is at 80% of WHAT: ADVICE".
var descriptions = [Limits]struct{ label, kind, what, advice string }{
	Disk:             {"disk", "the disk of", "its space, or of its last 20 GiB", "free some space, or enlarge the volume"},
	Catalog:          {"catalog", "the", "its quota", "raise --catalog-quota on every member, or delete streams that are not needed"},
	Positions:        {"positions", "shard", "its limit of group positions", deleteGroups},
	GroupState:       {"group_state", "shard", "its space for groups and queues", "let workers finish the retries, or " + deleteGroups},
	Producers:        {"producers", "shard", "its limit of producers", "use fewer, longer-lived producers, or raise the limit with `varve stream update --producers-max`, which helps up to 3 MiB of their state"},
	TransactionState: {"transaction_state", "shard", "its space for open and aborted transactions", "end the oldest in `varve transaction list`, or trim the stream"},
	Groups:           {"groups", "namespace", "its limit of groups", deleteGroups},
	TableIndex:       {"table_index", "shard", "its table index", "delete keys, or raise the limit with `varve stream update --index-bytes`"},
	RequestIDs:       {"request_ids", "shard", "its limit of request ids", "write more slowly, or use a table with more shards"},
	Tokens:           {"tokens", "the", "its limit of tokens", "remove some with `varve token revoke`, or use JWTs"},
	TokenFamily:      {"token_family", "token", "the limit of tokens under it", "remove some with `varve token revoke`, or use JWTs"},
	LogState:         {"log_state", "namespace", "its part of the log for producers and groups", "delete groups, raise --wal-budget, or add brokers"},
	GroupMemory:      {"group_memory", "namespace", "its memory for groups", "delete groups, " + moreMemory},
	QueueMemory:      {"queue_memory", "namespace", "its memory for queues", "delete queues, " + moreMemory},
	TableMemory:      {"table_memory", "namespace", "its memory for the keys of tables", "delete keys, " + moreMemory},
	RequestIDMemory:  {"request_id_memory", "namespace", "its memory for request ids", "write to tables more slowly, " + moreMemory},
	Quota:            {label: "quota"},
}
