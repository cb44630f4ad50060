package problem

// Message is a problem in the API.
type Message interface {
	GetKind() string
	GetBroker() string
	GetText() string
	GetBlocksRestart() bool
	GetCanEndByItself() bool
}

// Decode returns the problems of an answer. A kind that this release does not know keeps its treatment.
func Decode[M Message](details []M) (list []Problem) {
	for _, m := range details {
		list = append(list, Problem{
			Kind: Kind(m.GetKind()), Broker: m.GetBroker(), Text: m.GetText(),
			BlocksRestart: m.GetBlocksRestart(), CanEndByItself: m.GetCanEndByItself(),
		})
	}
	return list
}
