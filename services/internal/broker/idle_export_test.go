package broker

// Rest does what the upkeep does for shards that nobody used for a while.
func (b *Broker) Rest() {
	b.rest()
	b.rest()
	b.streams.Clear()
}
