// Package kafkacheck checks what the Kafka clients of a chaos run saw. The program
// loadtest/peers/kafkaload records a [History], and loadtest/chaos passes it to [Check].
//
// Records are checked by package check, like those of every other client. This package adds the
// rules for a consumer group:
//
//   - Every stored record is delivered to a member.
//   - A commit or a position is never below a commit that was acknowledged before it began.
//   - A position is the offset of a commit that was sent.
//   - A position that was reported is replaced only by a higher one, or by a commit that may have
//     taken effect later. The second case follows a commit of unknown outcome: it can be stored after
//     the next owner of the partition has read the position, and that owner then commits less.
//
// Kafka lets a client commit any offset, so the rules hold only for members that never cause a
// step back themselves.
//
// In the group that uses KIP-848, every record is delivered too, and a partition never has two owners.
//
// A history must also show that each partition worked before and after the faults.
//
// Applications do not need this package; they use package sdk.
package kafkacheck
