// Package driver is what the load runner needs of a streaming system, Varve or another.
//
//	runner --> Target.Connect --> Client --> Producer.Send ... Answer
//	   |                            +------> Read
//	   +-----> System: processes to measure, kill and restart
//
// A driver moves bytes and tells the truth about outcomes. Everything else is the
// runner's: what is in a record, when it is sent, how many are in flight, how long they
// took, and whether they are all there in the end.
//
// Applications do not need this package; they use package sdk.
package driver
