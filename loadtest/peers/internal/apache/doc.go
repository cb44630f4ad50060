// Package apache runs Apache Kafka on loopback, in KRaft mode, with every node as a broker and a
// controller. It also runs Kafka's own load generator.
//
// pom.xml pins the version. The first use downloads it with Maven, which `make deps` installs.
package apache
