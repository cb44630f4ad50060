// Package clientconfig reads the file with which a Kafka client connects to its cluster, and turns it
// into the TLS and SASL options of franz-go.
//
// The file is a client.properties of Java, or the file of librdkafka and kcat. The two dialects differ
// in their keys and in the meaning of a backslash. Key stores and trust stores are recognized by their
// content, whatever type the file gives for them.
//
// No error contains a password or a key. A misplaced quote or backslash can move a password into any
// value, so errors name the line and the key, and repeat no value other than the name of a file or of
// an environment variable.
package clientconfig
