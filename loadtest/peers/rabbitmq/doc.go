// Package rabbitmq runs RabbitMQ with its stream plugin and drives it over the stream
// protocol with its makers' Go client, which batches by itself and finds a stream's leader.
//
// A stream confirms a message once a quorum has written it, and leaves the flushing to the
// operating system. No setting changes that, so there is no variant with fsync.
//
// The server is Debian's, or the start script that the variable RABBITMQ_SERVER names. It
// shares nothing with a RabbitMQ that the machine runs: no file, port or port mapper.
//
// Applications do not need this package; they use package sdk.
package rabbitmq
