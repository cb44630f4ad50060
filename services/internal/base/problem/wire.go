package problem

import (
	"regexp"
	"strings"
)

// Message is a problem in the API.
type Message interface {
	GetKind() string
	GetBroker() string
	GetText() string
	GetBlocksRestart() bool
	GetCanEndByItself() bool
}

// Decode returns the problems of an answer. It uses the texts only if there are no details, which is the case
// for brokers up to release 0.4.0.
func Decode[M Message](details []M, texts []string) (list []Problem) {
	if len(details) == 0 {
		for _, text := range texts {
			list = append(list, fromText(text))
		}
		return list
	}
	for _, m := range details {
		list = append(list, Problem{
			Kind: Kind(m.GetKind()), Broker: m.GetBroker(), Text: m.GetText(),
			BlocksRestart: m.GetBlocksRestart(), CanEndByItself: m.GetCanEndByItself(),
		})
	}
	return list
}

var reporter = regexp.MustCompile(`^broker (\S+): `)

// releasedTexts has the beginnings of the texts that older brokers send. The first match counts.
var releasedTexts = []struct {
	prefix string
	kind   Kind
}{
	{limitMarker + "the heap uses ", LowMemory},
	{limitMarker + "the write-ahead log is ", LogFilling},
	{limitMarker, NearLimit},
	{signInMarker + "--oidc-rules ", SignInRules},
	{signInMarker, SignIn},
	{deliveryMarker + "a restore or an undelete has paused ", PushPaused},
	{deliveryMarker, Delivery},
	{"the catalog's disk is full", CatalogDiskFull},
	{"the compactor of packs has stopped: ", CompactorStopped},
	{"scheduled snapshot ", SnapshotFailed},
	{"a restore of snapshot ", SnapshotDamaged},
}

// fromText looks only at the beginning of a text, because the rest may quote a user's words.
func fromText(text string) Problem {
	broker, rest := "", text
	if match := reporter.FindStringSubmatch(text); match != nil {
		broker, rest = match[1], text[len(match[0]):]
	}
	for _, released := range releasedTexts {
		if strings.HasPrefix(rest, released.prefix) {
			return withText(released.kind, text).Of(broker)
		}
	}
	return withText(Unknown, text).Of(broker)
}
