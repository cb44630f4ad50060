// Command chaos is `make chaos`: real brokers under load, and everything that can happen
// to them, one scenario after the other.
//
//	usage: go run ./loadtest/chaos [-brokers 3] [-only kill,power] [-beat 2s] [-small 2000] [-seed N]
//
//	kill       SIGKILL of each broker            fsync      it fails on each, then a power cut
//	pause      SIGSTOP of each                   store      the object store is away
//	partition  of each pair, one way at a time   clock      jumps an hour and a year on each
//	power      a power cut of each               rolling    a planned restart of each
//	blackout   of all at once, twice             recreate   the stream is deleted and made again
//	full       no room on each disk
//
//	corrupt      a bit is flipped in a running leader's log: the replica is rebuilt from the others
//	uploads      the store refuses the segments of three streams: only those are throttled
//	listings     listings omit manifests, segments, packs and roots while brokers are killed: nothing is deleted
//	start-clock  brokers start with a clock 30 days ahead: no fresh record expires
//	old-broker   a broker of the lost cluster boots beside the restored one: it is kept out
//	feed         a feed copies 1,000 sources through many faults: it has each record once and in order
//
//	N6   a broker sleeps through a delete and a recreate: nothing of the old stream comes back
//	W11  all brokers are restarted: a batch that is sent again gets its first answer
//
// On a second cluster, whose brokers acknowledge before they sync:
//
//	D5   two of three hold the tail; one loses it with the power, the other dies: nobody
//	     answers until that one is back
//	D6   two of three are killed at once, and back without an operator
//	D7   a leader loses the tail and is back at once: another leads
//	D13  all lose power at once: the shard waits, says for what, and is abandoned; what is lost
//	     is what that said, to the record
//
// Each on a new cluster, one broker half works. The flag -victim chooses the catalog's leader, the controller
// or a plain broker. Clients must be served within 30 seconds, status must name the broker and the part, no
// demoted broker may lead the catalog, and the broker must return without a restart:
//
//	denied-bucket  the bucket refuses all its requests
//	stalled-disk   none of its syncs ends
//	slow-disk      each of its syncs takes a second
//	cut-link       its link to one other broker is cut
//	full-disk      another file fills its disk (this needs root)
//
// On five brokers, of which the last two have no catalog member, with three replicas of each shard:
//
//	member-pauses  two members are paused briefly, one after the other: the brokers without one still obey SIGTERM
//	five-kill, five-pause, five-power, five-rolling  as the scenarios without the prefix
//
// The scenarios disaster, on MinIO, and disaster-versity lose one cluster after the other. No record that was
// acknowledged as archived may be missing, and no deleted stream may return:
//
//	first   under load, it is restored into another prefix, and then in place by mistake, after which it takes
//	        its bucket back; then all machines lose their power and their disks
//	second  restored from the bucket; before that, fsck must name each object in which a bit is flipped
//	third   restored from the same bucket while the second still runs: neither harms the other
//	fourth  restored from a snapshot of the second
//	fifth   restored from a backup copy that was made under load, after the fourth and its object store are lost
//
// The scenario overload runs only if -only names it. For the time of -overload, 512 appends and 512 creations
// are always in flight, and no broker may be demoted.
//
// Ten clients write down what they asked and what came of it: four producers that don't
// wait, three that append on condition of the tail that they saw, one that numbers its own
// batches and sends each until it is answered, two that follow. In the end everything is read
// back, the last numbered batches are sent once more and must get their first answers, and
// package check judges the history. While brokers are stopped, paused or cut off, three members
// of a consumer group also keep joining and leaving: no shard may have two owners, and no record
// may be skipped or delivered after its commit. Workers share a queue in the same scenarios: every
// job must end done or as a dead letter, and none may be delivered after its ack. During the
// rolling restart, live workers also run the long jobs of an ordered queue: none may be interrupted,
// run twice, run out of order, or run beside another of its key.
//
// Under kills, pauses, partitions, power cuts, clock jumps and restarts, five more clients use a
// table. The history of each key must be linearizable, and a counter must equal its acknowledged adds.
// Package bank moves money in transactions meanwhile.
//
// The same scenarios have Kafka clients, which run in the program loadtest/peers/kafkaload: two
// idempotent producers, three members of a group, and a monitor of its positions. No acknowledged
// record may be lost, duplicated or reordered, and no committed position may go back. The Java client and
// librdkafka rebalance in a second group with KIP-848, where no partition may have two owners.
//
// Beside them, 2,000 small streams get a record now and then, and some are deleted and created
// again. They are archived in packs and last for all scenarios. After each scenario every one of
// them is read and checked, and `varve fsck` checks the bucket.
//
//	clients --> network --> brokers --> disks that forget
//	               ^           +------> MinIO
//	               +--- brokers
//
// A table ends the run, one line a scenario. The exit code is 1 if anything was lost,
// duplicated, reordered, resurrected, invented or contradicted, or if the cluster did not
// come back. The seed decides what is hit and when; what the brokers make of it is up to
// them.
package main
