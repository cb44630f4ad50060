package model

import "time"

// causeFaults lets some faults overlap, and may then restart each broker in turn.
func (r *run) causeFaults(count int, rolling bool) {
	var ends []func()
	first, brokers := r.anyBroker(), len(r.target.brokers())
	kinds := []string{"kill", "cut the power of", "pause", "isolate", "link", "peers", "bucket", "catalog"}
	if count == 1 { // With a second fault, these may rightly fail or leave a shard offline.
		kinds = append(kinds, "stop", "replace the disk of", "blackout", "blackout")
	}
	if count == 1 && !r.realTime {
		kinds = append(kinds, "partial", "partial", "partial", "partial", "partial", "partial")
	}
	for i := range count {
		r.pauseUpTo(2 * time.Second)
		switch kind := oneOf(r, kinds...); kind {
		case "bucket":
			r.say("the bucket becomes unreachable")
			ends = append(ends, r.target.bucketOutage())
		case "catalog":
			r.say("the catalog becomes unreachable")
			ends = append(ends, r.target.catalogOutage())
		case "link":
			from, to := (first+1)%brokers, (first+2*r.random.IntN(2))%brokers // A second fault then hits a leader whose follower lags.
			r.say("cut the link from broker %c to %c", 'a'+from, 'a'+to)
			ends = append(ends, r.target.cut(from, to))
		case "peers":
			r.say("cut broker %c off from the other brokers, but not from the catalog", 'a'+first)
			for distance := 1; distance < brokers; distance++ {
				other := (first + distance) % brokers
				ends = append(ends, r.target.cut(first, other), r.target.cut(other, first))
			}
		case "partial":
			ends = append(ends, r.impair(first))
			r.pauseUpTo(promisedPause / 2)
		case "blackout":
			r.say("cut the power of all brokers")
			r.target.blackout(r.random.Uint64())
		case "pause", "isolate":
			ends = append(ends, r.hurt((first+i)%brokers, kind))
		default:
			r.hurt((first+i)%brokers, kind)
		}
	}
	if count > 0 {
		r.pauseUpTo(10 * time.Second)
		r.say("end the faults")
	}
	for _, end := range ends {
		end()
	}
	r.target.start()
	for i := 0; rolling && i < brokers; i++ {
		r.checkHealth()
		r.pauseUpTo(time.Second)
		r.hurt(i, "stop")()
	}
	time.Sleep(2 * time.Second)
}

func (r *run) pauseUpTo(limit time.Duration) {
	time.Sleep(time.Duration(r.random.Int64N(int64(limit))).Round(time.Millisecond))
}
