package broker

// Rest does what the upkeep does for shards that nobody used for a while.
func (b *Broker) Rest() {
	upkeepHost{b}.Rest()
	upkeepHost{b}.Rest()
	b.streams.Clear()
}
