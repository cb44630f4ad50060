// Package budget bounds the memory of the requests and responses that a server has in flight.
//
// A request takes its bytes from the [Pool] as they arrive, never on the word of a length field.
// Two rules keep slow senders from occupying the pool. The last eighth is reserved for small
// requests. And a request that finds the pool full cuts off those that have been arriving longest,
// unless they still arrive at a good rate.
// Work that can be repeated, such as a read, cuts off only the clients that have stalled.
//
// While the broker's memory is short, the pool's account lowers every limit in proportion.
//
// A response is charged to [Responses] before it is loaded, with the most that the load is expected to take,
// and holds its real size until the client has accepted it. The mutex of Responses is a leaf.
//
// A pool has one mutex. The function that cuts off a request is called under it.
package budget
