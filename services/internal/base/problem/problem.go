package problem

import "fmt"

// Kind says what is wrong. Its values are part of the API.
type Kind string

// The kinds of problems.
const (
	BrokerDown         Kind = "broker_down"
	BrokerUnresponsive Kind = "broker_unresponsive"
	BrokerDemoted      Kind = "broker_demoted"
	TooFewBrokers      Kind = "too_few_brokers" // For the number of replicas.
	LinkCut            Kind = "link_cut"        // Between two brokers.
	LogFilling         Kind = "log_filling"
	LogAlmostFull      Kind = "log_almost_full"
	LogFull            Kind = "log_full"
	LogStalled         Kind = "log_stalled"
	Clock              Kind = "clock"
	TransactionOverdue Kind = "transaction_overdue"
	BucketUnverified   Kind = "bucket_unverified"
	BucketNotOwned     Kind = "bucket_not_owned"
	JournalBehind      Kind = "journal_behind"
	CompactorBehind    Kind = "compactor_behind"
	CompactorStopped   Kind = "compactor_stopped"
	PurgeBlocked       Kind = "purge_blocked"
	CatalogUnreachable Kind = "catalog_unreachable"
	CatalogDiskFull    Kind = "catalog_disk_full"
	ObjectDamaged      Kind = "object_damaged"
	SnapshotFailed     Kind = "snapshot_failed" // The controller tries again every minute.
	SnapshotDamaged    Kind = "snapshot_damaged"
	NearLimit          Kind = "near_limit"
	LowMemory          Kind = "low_memory"
	SignIn             Kind = "sign_in"
	SignInRules        Kind = "sign_in_rules"
	Delivery           Kind = "delivery" // Of one feed or push.
	PushPaused         Kind = "push_paused"
	QueuePaused        Kind = "queue_paused" // By an undelete.
	CopyStopped        Kind = "copy_stopped" // Of a topic from Kafka.
)

// The texts of some kinds begin with a marker, which tells a reader what the problem concerns.
const (
	limitMarker    = "near a limit: "
	signInMarker   = "sign-in problem: "
	deliveryMarker = "delivery problem: "
)

// exceptions has the kinds that do not hold up a restart, or that need an operator.
//
// An application or an identity provider must not be able to hold up a restart. Neither must a limit, because
// raising it may need one.
var exceptions = map[Kind]struct {
	allowsRestart, needsOperator bool
	marker                       string
}{
	BucketNotOwned:   {needsOperator: true},
	CompactorStopped: {needsOperator: true},
	PurgeBlocked:     {needsOperator: true},
	CatalogDiskFull:  {needsOperator: true},
	ObjectDamaged:    {needsOperator: true},
	SnapshotDamaged:  {needsOperator: true},
	NearLimit:        {allowsRestart: true, needsOperator: true, marker: limitMarker},
	LogFilling:       {allowsRestart: true, marker: limitMarker},
	LowMemory:        {allowsRestart: true, marker: limitMarker},
	SignIn:           {allowsRestart: true, marker: signInMarker},
	SignInRules:      {allowsRestart: true, needsOperator: true, marker: signInMarker},
	Delivery:         {allowsRestart: true, marker: deliveryMarker},
	CopyStopped:      {allowsRestart: true, needsOperator: true},
	QueuePaused:      {allowsRestart: true, needsOperator: true, marker: deliveryMarker},
	PushPaused:       {allowsRestart: true, needsOperator: true, marker: deliveryMarker},
}

// Problem is one thing that is wrong with a broker or with the cluster. It carries its treatment with it, so that a
// receiver need not know the kind.
type Problem struct {
	Kind   Kind
	Broker string // Empty if the problem concerns the whole cluster.
	Text   string

	BlocksRestart  bool // It holds up a rolling restart and rebalancing.
	CanEndByItself bool // Waiting may end it.
}

// New returns a problem whose text is formatted as by [fmt.Sprintf].
func New(kind Kind, format string, args ...any) Problem {
	e := exceptions[kind]
	text := e.marker + fmt.Sprintf(format, args...)
	return Problem{Kind: kind, Text: text, BlocksRestart: !e.allowsRestart, CanEndByItself: !e.needsOperator}
}

// Of returns the problem as one of a broker. The text stays as it is.
func (p Problem) Of(broker string) Problem {
	p.Broker = broker
	return p
}

// ReportedBy returns a problem from a broker's own report, as the cluster's status lists it.
func (p Problem) ReportedBy(broker string) Problem {
	p.Text = fmt.Sprintf("broker %s: %s", broker, p.Text)
	return p.Of(broker)
}

// Texts returns the text of each problem.
func Texts(list []Problem) (texts []string) {
	for _, p := range list {
		texts = append(texts, p.Text)
	}
	return texts
}
